"""Prints the revenue for each value of a column, as a Markdown table with the largest first.

usage: revenue.py FILE COLUMN
"""

import csv
import sys
from collections import defaultdict
from decimal import Decimal


def main(path: str, column: str) -> None:
    revenue: defaultdict[str, Decimal] = defaultdict(Decimal)
    with open(path, encoding="utf-8-sig", newline="") as file:
        for row in csv.DictReader(file):
            revenue[row[column]] += Decimal(row["units"]) * Decimal(row["price"])
    print(f"| {column} | revenue |\n|---|--:|")
    for value, amount in sorted(revenue.items(), key=lambda entry: entry[1], reverse=True):
        print(f"| {value} | {amount:,.2f} |")


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    main(sys.argv[1], sys.argv[2])
