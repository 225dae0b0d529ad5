"""The command `meshnode` of the wheel. It replaces this process with the daemon that lies beside this file.

It is not part of the package `meshnode`, because importing that would delay every command.
"""

import os
import signal
import sys


def main() -> None:
    home = os.path.dirname(os.path.abspath(__file__))
    program = os.path.join(home, "libexec", "meshnode")
    # `python3` in a definition then means the environment that has the SDK, as if it had been activated.
    if sys.prefix != sys.base_prefix and not os.environ.get("VIRTUAL_ENV"):
        os.environ["PATH"] = os.path.dirname(sys.executable) + os.pathsep + os.environ.get("PATH", os.defpath)
    # Python ignores these signals, and the daemon would inherit that.
    for number in (signal.SIGPIPE, signal.SIGXFSZ):
        signal.signal(number, signal.SIG_DFL)
    try:
        with open(os.path.join(home, "required-files")) as names:
            for name in names:
                os.stat(os.path.join(home, name.strip()))
        os.execv(program, ["meshnode", *sys.argv[1:]])
    except OSError as error:
        sys.exit(
            f"meshnode: {error.filename or program}: {error.strerror}; "
            "install the wheel for this system again, with pip install --force-reinstall"
        )
