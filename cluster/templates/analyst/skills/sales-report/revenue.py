"""Prints the revenue for each value of a column, as a Markdown table with the largest first.

usage: revenue.py FILE COLUMN
"""

import codecs
import csv
import io
import re
import sys
from collections import defaultdict
from decimal import Decimal
from pathlib import Path


def text_of(path: str) -> str:
    """Reads the encodings in which spreadsheets save CSV."""
    data = Path(path).read_bytes()
    if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        return data.decode("utf-16")
    if b"\0" in data:
        raise ValueError("this is not a text file; save it as CSV")
    try:
        return data.decode("utf-8-sig")
    except UnicodeDecodeError:
        print(f"{path} is not UTF-8, so it is read as Windows-1252", file=sys.stderr)
        return data.decode("cp1252")


def number(text: str, delimiter: str, line: int) -> Decimal:
    """Refuses what may have a thousands separator: 1,200 anywhere, and 1.200 unless commas separate the columns."""
    is_number = re.fullmatch(r"-?(\d*[.,])?\d+([eE][-+]?\d{1,2})?", text)
    grouped = re.fullmatch(r"-?[1-9]\d{0,2}([.,])\d{3}", text)
    if not is_number or (grouped and (grouped[1], delimiter) != (".", ",")):
        raise ValueError(f"line {line} has {text!r}; write a number without a currency or a thousands separator")
    return Decimal(text.replace(",", "."))


def revenue_by(column: str, text: str) -> dict[str, Decimal]:
    delimiter = max(",;\t", key=text.partition("\n")[0].count)
    rows = csv.reader(io.StringIO(text, newline=""), delimiter=delimiter)
    names = [name.strip().lower() for name in next(rows, [])]
    for name in (column, "units", "price"):
        if names.count(name) != 1:
            raise ValueError(f"the first line needs one column {name!r}, but has {names}")
    revenue: defaultdict[str, Decimal] = defaultdict(Decimal)
    for cells in rows:
        if not "".join(cells).strip():
            continue
        if len(cells) != len(names):
            raise ValueError(f"line {rows.line_num} has {len(cells)} columns instead of {len(names)}")
        row = {name: cells[index].strip() for index, name in enumerate(names)}
        units = number(row["units"], delimiter, rows.line_num)
        revenue[row[column]] += units * number(row["price"], delimiter, rows.line_num)
    return revenue


def main(path: str, column: str) -> None:
    try:
        revenue = revenue_by(column.lower(), text_of(path))
    except (OSError, ValueError, csv.Error) as error:
        sys.exit(f"{path}: {error}")
    print(f"| {column} | revenue |\n|---|--:|")
    for value, amount in sorted(revenue.items(), key=lambda entry: entry[1], reverse=True):
        cell = " ".join(value.split()).replace("|", r"\|")
        print(f"| {cell} | {amount:,.2f} |")


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    main(sys.argv[1], sys.argv[2])
