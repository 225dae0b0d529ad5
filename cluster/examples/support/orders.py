"""The tool `order_status`. It reads its arguments as JSON from standard input, and prints its result.

If ORDERS_LOG names a file, each call appends its arguments to it.
"""

import json
import os
import sys

ORDERS = {
    1042: {"item": "red helmet", "status": "shipped", "carrier": "Pelican Post", "arrives": "Friday"},
    1043: {"item": "chain lock", "status": "being packed"},
}


def main() -> None:
    arguments = json.load(sys.stdin)
    if log := os.environ.get("ORDERS_LOG"):
        with open(log, "a") as file:
            print(json.dumps(arguments), file=file)
    print(json.dumps(ORDERS.get(arguments["order"], {"error": "there is no such order"})))


if __name__ == "__main__":
    main()
