"""The servers of the peers of scripts/bench. Each is new, and keeps its default durability unless it says so."""

import contextlib
import functools
import json
import os
import shutil
import signal
import socket
import subprocess
import tempfile
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from agents import Host
from meshlocal import Failure, wait_until
from real_model import HOST, free_port

SERVER_SECONDS = 120


@contextlib.contextmanager
def server(command: list[str], is_ready: Callable[[], bool]) -> Iterator[None]:
    with tempfile.TemporaryFile("w+") as log, subprocess.Popen(command, stdout=log, stderr=log, cwd="/") as process:

        def has_started() -> bool:
            if process.poll() is not None:
                log.seek(0)
                raise Failure(f"{' '.join(command)} exited with {process.returncode}:\n{log.read()[-500:]}")
            return is_ready()

        try:
            wait_until(f"{' '.join(command)} is ready", has_started, SERVER_SECONDS)
            yield
        finally:
            process.send_signal(signal.SIGINT)
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(30)
            process.kill()


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((HOST, port)) == 0


@contextlib.contextmanager
def postgres(copies: int, hosts: Sequence[Host]) -> Iterator[str]:
    """The URL of a primary. With several copies, a commit waits for one of its standbys.

    With `hosts`, each copy runs on one of them, and this process must run on the first.
    """
    hosts = hosts or [Host(HOST, [])] * copies
    programs = subprocess.check_output(["pg_config", "--bindir"], text=True).strip()
    # PostgreSQL refuses to run as root.
    as_user = ["setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups"] if os.geteuid() == 0 else []
    port = free_port()
    url = f"postgresql://bench@{hosts[0].address}:{port}/postgres"

    def command(program: str, *arguments: str) -> list[str]:
        return [*as_user, f"{programs}/{program}", *arguments]

    def run(program: str, *arguments: str) -> str:
        return subprocess.check_output(command(program, *arguments), cwd="/", text=True, timeout=SERVER_SECONDS).strip()

    def start(copy: int, port: int, *settings: str) -> None:
        host = hosts[copy]
        address = "-h", host.address, "-p", str(port)
        daemon = [*host.prefix, *command("postgres", "-D", f"{data}/{copy}", "-k", "", *address, *settings)]
        probe = command("pg_isready", "-q", "-U", "bench", "-d", "postgres", *address)
        stack.enter_context(server(daemon, lambda: subprocess.call(probe, cwd="/") == 0))

    def count(rows: str) -> int:
        return int(run("psql", "-XAt", url, "-c", f"SELECT count(*) FROM {rows}"))

    def are_in_quorum() -> bool:
        return count("pg_stat_replication WHERE state = 'streaming' AND sync_state = 'quorum'") == copies - 1

    with tempfile.TemporaryDirectory(prefix="meshnode-peer-") as data, contextlib.ExitStack() as stack:
        if as_user:
            shutil.chown(data, "postgres")
        run("initdb", f"{data}/0", "-U", "bench", "-A", "trust", "-E", "UTF8")
        Path(data, "0/pg_hba.conf").write_text("host all,replication bench samenet trust\n")
        if copies == 1:
            start(0, port)
            yield url
            return
        start(0, port, "-c", "synchronous_standby_names=ANY 1 (*)", "-c", "wal_keep_size=1GB")
        for copy in range(1, copies):
            run("pg_basebackup", "-d", url, "-D", f"{data}/{copy}", "--write-recovery-conf", "--checkpoint=fast")
        # Replication is synchronous if a commit waits while there is no standby, and ends once there is one.
        # The backups come first, since their streams count as standbys.
        commit = subprocess.Popen(command("psql", "-Xq", url, "-c", "CREATE TABLE probe ()"), cwd="/")
        stack.callback(commit.kill)
        wait_until("a commit waits for a standby", lambda: count("pg_stat_activity WHERE wait_event = 'SyncRep'"), 30)
        for copy in range(1, copies):
            start(copy, free_port())
        wait_until("all standbys are synchronous", are_in_quorum)
        if commit.wait(SERVER_SECONDS) != 0:
            raise Failure("PostgreSQL could not commit with its standbys")
        yield url
        if not are_in_quorum():
            raise Failure("PostgreSQL lost a standby during the measurement")


@contextlib.contextmanager
def temporal() -> Iterator[str]:
    """The address of Temporal's development server on a SQLite file, without its UI and its version check."""
    port = free_port()
    with tempfile.TemporaryDirectory(prefix="meshnode-peer-") as data:
        command = ["env", "TEMPORAL_VERSION_CHECK_DISABLED=1", "temporal", "server", "start-dev", "--headless"]
        command += ["--ip", HOST, "--port", str(port), "--db-filename", f"{data}/temporal.db"]
        # The default limit on polling for new tasks would set the latency.
        for setting in "frontend.enableServerVersionCheck=false", "history.transferProcessorMaxPollRPS=10000":
            command += ["--dynamic-config-value", setting]
        with server(command, lambda: is_listening(port)):
            yield f"{HOST}:{port}"


@contextlib.contextmanager
def nats() -> Iterator[str]:
    port = free_port()
    with tempfile.TemporaryDirectory(prefix="meshnode-peer-") as data:
        command = ["nats-server", "--addr", HOST, "--port", str(port), "--jetstream", "--store_dir", data]
        with server(command, lambda: is_listening(port)):
            yield f"nats://{HOST}:{port}"


@contextlib.contextmanager
def nats_cluster() -> Iterator[str]:
    """The URL of one of three servers that sync each write. That setting needs version 2.10."""
    ports, routes = [free_port() for _ in range(3)], [free_port() for _ in range(3)]
    others = [f"nats://{HOST}:{route}" for route in routes]
    with tempfile.TemporaryDirectory(prefix="meshnode-peer-") as data, contextlib.ExitStack() as stack:
        for port, route in zip(ports, routes, strict=True):
            settings = {
                "server_name": f"s{port}",
                "listen": f"{HOST}:{port}",
                "jetstream": {"store_dir": f"{data}/{port}", "sync_interval": "always"},
                "cluster": {"name": "bench", "listen": f"{HOST}:{route}", "routes": others},
            }
            (file := Path(data, f"{port}.conf")).write_text(json.dumps(settings, indent=2))
            stack.enter_context(server(["nats-server", "-c", str(file)], functools.partial(is_listening, port)))
        yield f"nats://{HOST}:{ports[0]}"
