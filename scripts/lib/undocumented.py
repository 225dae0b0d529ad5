"""Lists the symbols in Swift symbol graphs that are written in a source file and have no doc comment."""

import json
import pathlib
import sys


def main() -> int:
    symbols = [symbol for name in sys.argv[1:] for symbol in json.loads(pathlib.Path(name).read_text())["symbols"]]
    written = [symbol for symbol in symbols if "location" in symbol]
    missing = sorted(".".join(symbol["pathComponents"]) for symbol in written if "docComment" not in symbol)
    for name in missing:
        print(f"{name} has no doc comment")
    print(f"{len(written) - len(missing)} of {len(written)} public symbols have a doc comment")
    return 1 if missing or not written else 0


if __name__ == "__main__":
    sys.exit(main())
