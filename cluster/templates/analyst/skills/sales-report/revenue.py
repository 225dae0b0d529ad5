"""Prints the revenue for each value of a column, as a Markdown table with the largest first."""

import argparse
import codecs
import csv
import io
import re
import sys
import unicodedata
from collections import Counter, defaultdict
from decimal import Decimal
from pathlib import Path

# The cells of each line, by the names of their columns.
Rows = dict[int, dict[str, str]]

MARKS = {"point": ".", "comma": ","}
CURRENCY = re.compile(r"[A-Z]{0,2}\$|[€£¥₹₩]|USD|EUR|GBP|CHF|JPY|CAD|AUD")
TOTAL = re.compile(r"\b((sub|grand )?total[es]?|sum|summe|gesamt|totaal)\b", re.IGNORECASE)


def note(text: str) -> None:
    print(f"note: {text}", file=sys.stderr)


def text_of(path: str) -> str:
    """Reads UTF-8, or UTF-16 with a byte order mark."""
    data = Path(path).read_bytes()
    if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        return data.decode("utf-16")
    if b"\0" in data[:16]:
        raise ValueError("this is not a text file; save it as CSV")
    data = data.replace(b"\0", b"")
    try:
        return data.decode("utf-8-sig")
    except UnicodeDecodeError as error:
        line = error.object.count(b"\n", 0, error.start) + 1
        raise ValueError(f"line {line} is not UTF-8; convert the file from its encoding with iconv") from None


def tidy(cell: str) -> str:
    return " ".join(unicodedata.normalize("NFKC", cell).split())


def find_header(lines: list[str], wanted: list[str]) -> tuple[int, str, list[str]]:
    """Returns the header's line number, delimiter and names. A title may come before it."""
    candidates = []
    for line, text in enumerate(lines[:50], 1):
        for delimiter in ",;\t":
            cells = next(csv.reader([text], delimiter=delimiter, skipinitialspace=True))
            candidates.append((line, delimiter, [tidy(cell).lower() for cell in cells]))
    if not candidates:
        raise ValueError("the file is empty")
    line, delimiter, names = max(candidates, key=lambda each: sum(name in each[2] for name in wanted))
    for name in wanted:
        if names.count(name) != 1:
            raise ValueError(f"the header needs one column {name!r}, but line {line} has {names}")
    return line, delimiter, names


def read_rows(text: str, column: str) -> tuple[Rows, str]:
    """Returns the rows and their delimiter, without captions, footnotes and repeated headers."""
    lines = io.StringIO(text, newline="").readlines()
    header, delimiter, names = find_header(lines, [column, "units", "price"])
    reader = csv.reader(lines[header:], delimiter=delimiter, skipinitialspace=True)
    rows: Rows = {}
    for cells in reader:
        line = header + reader.line_num
        filled = [cell for cell in cells if cell.strip()]
        if not filled:
            continue
        if not re.search(r"\d", "".join(filled)) or (len(filled) == 1 and delimiter not in filled[0]):
            note(f"line {line} has no sale, and is left out: {filled}")
        elif len(cells) < len(names) or any(cells[len(names) :]):
            raise ValueError(f"line {line} has {len(cells)} columns instead of {len(names)}")
        else:
            rows[line] = {name: tidy(cells[index]) for index, name in enumerate(names)}
    return rows, delimiter


def readings(cell: str) -> dict[str, Decimal]:
    """The cell's value with each decimal mark that fits it. 1,200 has two different values."""
    text = re.sub(rf" ?(?:{CURRENCY.pattern}) ?", "", cell).replace("\N{MINUS SIGN}", "-")
    text = re.sub(r"^\((.*)\)$", r"-\1", text)
    values = {}
    for mark, separator in ((".", "[, ']"), (",", "[. ']")):
        whole = rf"(\d*|[1-9]\d{{0,2}}({separator}\d{{3}})+)"
        if re.fullmatch(rf"[-+]?{whole}([{mark}]\d+)?(?<=\d)([eE][-+]?\d{{1,2}})?", text):
            values[mark] = Decimal(re.sub(separator, "", text).replace(",", "."))
    return values


def read_numbers(rows: Rows, column: str, delimiter: str, mark: str) -> dict[int, Decimal]:
    """The numbers of a column, by line. Without a given decimal mark, the column's other numbers decide a doubt."""
    cells = {line: row[column] for line, row in rows.items()}
    currencies = {sign for cell in cells.values() for sign in CURRENCY.findall(cell)}
    if len(currencies) > 1:
        raise ValueError(f"the column {column!r} mixes {' and '.join(sorted(currencies))}; convert it to one currency")
    found = {line: readings(cell) for line, cell in cells.items()}
    marks = {mark} if mark else {next(iter(values)) for values in found.values() if len(values) == 1}
    if not marks and delimiter == "," and not any("," in cell for cell in cells.values()):
        marks = {"."}
    numbers = {}
    for line, values in found.items():
        possible = {value for each, value in values.items() if not marks or each in marks}
        if len(possible) != 1:
            fix = "give --decimal point or --decimal comma" if possible else "write a number, or delete the line"
            raise ValueError(f"line {line} has {cells[line]!r} as its {column}; {fix}")
        numbers[line] = possible.pop()
    return numbers


def without_totals(rows: Rows) -> Rows:
    """A product can be called Total, so a row of totals must also lack a number, or add up the rows above it."""
    sales: Rows = {}
    overall = section = Decimal(0)
    # Whatever a row of totals or averages is called, it tends to lack a cell that all but a few rows have.
    gaps = Counter(name for row in rows.values() for name, cell in row.items() if not cell)
    rarely_empty = [name for name, count in gaps.items() if count <= min(len(rows) / 2, 20)]
    for line, row in rows.items():
        units = list(readings(row["units"]).values())
        adds_up = overall in units or section in units
        is_named = any(TOTAL.search(cell) for cell in row.values())
        if is_named and (adds_up or not units or not readings(row["price"])):
            note(f"line {line} is a row of totals, and is left out")
            section = Decimal(0)
            continue
        has_gap = any(not row[name] for name in rarely_empty)
        if has_gap or any(TOTAL.fullmatch(cell.rstrip(":")) for cell in row.values()) or (adds_up and len(sales) > 2):
            note(f"line {line} is counted as a sale; delete it if it is a row of totals")
        sales[line] = row
        amount = max(units, key=abs, default=0)
        overall += amount
        section += amount
    return sales


def usual_spellings(labels: list[str]) -> dict[str, str]:
    """Maps labels that differ only in case or in a final period to the most common of them."""
    by_key: dict[str, str] = {}
    usual = {}
    for label, _ in Counter(labels).most_common():
        usual[label] = by_key.setdefault(label.casefold().rstrip("."), label)
        if usual[label] != label:
            note(f"{label!r} is counted as {usual[label]!r}")
    return usual


def revenue_by(column: str, text: str, mark: str) -> dict[str, Decimal]:
    rows, delimiter = read_rows(text, column)
    sales = without_totals(rows)
    if not sales:
        raise ValueError("there are no sales below the header")
    units = read_numbers(sales, "units", delimiter, mark)
    prices = read_numbers(sales, "price", delimiter, mark)
    labels = usual_spellings([row[column] for row in sales.values()])
    revenue: defaultdict[str, Decimal] = defaultdict(Decimal)
    for line, row in sales.items():
        revenue[labels[row[column]] or "(empty)"] += units[line] * prices[line]
    return revenue


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("file", help="a CSV file with the columns units and price")
    parser.add_argument("column", help="the column to group by")
    parser.add_argument("--decimal", choices=MARKS, help="the decimal mark, if the file leaves it in doubt")
    options = parser.parse_args()
    try:
        revenue = revenue_by(tidy(options.column).lower(), text_of(options.file), MARKS.get(options.decimal, ""))
    except (OSError, ValueError, csv.Error) as error:
        sys.exit(f"{options.file}: {error}")
    print(f"| {options.column} | revenue |\n|---|--:|")
    for label, amount in sorted(revenue.items(), key=lambda entry: entry[1], reverse=True):
        cell = label.replace("|", r"\|")
        print(f"| {cell} | {amount:,.2f} |")


if __name__ == "__main__":
    main()
