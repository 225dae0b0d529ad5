"""The dependency of the sample repository. fake_github.py serves it as a package."""


def dollars(cents: int) -> str:
    return f"${cents / 100:,.2f}"
