"""Installs PostgreSQL."""

# isort: split
import real_model


def install_postgres(directory, scratch):
    flags = ["--quiet", "--yes", "--override-channels", "--channel", "conda-forge", "--prefix", directory]
    real_model.run("micromamba", "create", *flags, "pgvector=0.8.1", "postgresql", CONDA_PKGS_DIRS=str(scratch))
