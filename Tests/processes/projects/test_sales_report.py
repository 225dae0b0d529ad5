"""The script of the analyst's skill reads CSV files as spreadsheets save them, or says what is wrong."""

import itertools
import subprocess
import sys
import unittest

from support import ROOT

SCRIPT = ROOT / "cluster/templates/analyst/skills/sales-report/revenue.py"


def report(data, *options):
    command = [sys.executable, "-X", "utf8", SCRIPT, "/dev/stdin", "region", *options]
    return subprocess.run(command, input=data, capture_output=True, timeout=60, check=False)


class SalesReport(unittest.TestCase):
    def test_each_form_of_a_file_gives_the_same_table(self):
        forms = [(",", "4.50"), (";", "4,50"), ("\t", "4.5")]
        for encoding, (delimiter, price) in itertools.product(["utf-8-sig", "utf-16"], forms):
            rows = [["Region", "Units ", "Price"], ["Süd", "2", price], ["A|B", "1", "3"], ["", "", ""]]
            result = report("".join(delimiter.join(row) + "\r\n" for row in rows).encode(encoding))
            with self.subTest(encoding=encoding, delimiter=delimiter):
                self.assertEqual(result.stdout.decode().splitlines()[2:], ["| Süd | 9.00 |", r"| A\|B | 3.00 |"])

    def test_another_encoding_is_refused_with_its_line(self):
        self.assertIn(b"line 2 is not UTF-8", report("region,units,price\nSüd,1,2".encode("cp1252")).stderr)

    def test_a_number_that_can_have_no_thousands_separator_is_read(self):
        for price, revenue in {".99": "7.92", "0,125": "1.00", "5E-02": "0.40", "1000,125": "8,001.00"}.items():
            self.assertIn(f"| A | {revenue} |", report(f"region;units;price\nA;8;{price}".encode()).stdout.decode())

    def test_a_formatted_number_is_read(self):
        prices = {"$1,200.50": "1,200.50", "1.200,50 €": "1,200.50", "1\xa0200": "1,200.00", "($5)": "-5.00"}
        for price, revenue in prices.items():
            self.assertIn(f"| A | {revenue} |", report(f"region;units;price\nA;1;{price}".encode()).stdout.decode())

    def test_the_column_or_the_option_decides_the_decimal_mark(self):
        data = b"region;units;price\nA;1;1.200\n"
        self.assertIn(b"| A | 1,200.00 |", report(data + b"B;1;4,50").stdout)
        self.assertIn(b"| A | 1.20 |", report(data + b"B;1;4.50").stdout)
        self.assertIn(b"| A | 1,200.00 |", report(data, "--decimal", "comma").stdout)

    def test_titles_and_totals_are_left_out(self):
        head = "sep=;\nSales, 2026\n\nregion;units;price\n;pieces;$\n"
        body = "A;2;5\na.;3;5\nA Total;5;10\nB;1;7\nSubtotal;1;7\nGrand Total;6;\nExported in 2026\n"
        result = report((head + body).encode())
        self.assertEqual(result.stdout.decode().splitlines()[2:], ["| A | 25.00 |", "| B | 7.00 |"])
        for line in (8, 10, 11):
            self.assertIn(f"line {line} is a row of totals", result.stderr.decode())

    def test_a_row_that_only_resembles_totals_is_counted_with_a_note(self):
        for row, expected in {b"Total,2,4": b"| Total | 8.00 |", b"All,3,4": b"| All | 12.00 |"}.items():
            result = report(b"region,units,price\n" + b"A,1,4\n" * 3 + row)
            self.assertIn(expected, result.stdout)
            self.assertIn(b"line 5 is counted as a sale", result.stderr)

    def test_a_summary_with_any_name_gets_a_note(self):
        sales = b"month,region,units,price,comment\n1,A,2,10,late\n1,B,3,10,\n"
        for row in (b",,5,20,", b"Average,,2.5,10,", b"Total Q1,,4,20,"):
            notes = report(sales + row).stderr.decode().splitlines()
            self.assertEqual(notes, ["note: line 4 is counted as a sale; delete it if it is a row of totals"])

    def test_a_doubtful_file_is_refused_with_the_cause(self):
        causes = {
            b"PK\3\4\0": b"save it as CSV",
            b"area,units,price\n": b"needs one column 'region'",
            b"region;units;price\nA;1;1.200": b"line 2 has '1.200'",
            b'region,units,price\nA,1,"1,200"': b"line 2 has '1,200'",
            b"region,units,price\nA,1,4,50": b"line 2 has 4 columns",
            b"": b"the file is empty",
            b"region,units,price\n": b"no sales",
            b"region,units,price\nA,1,$4\nA,1,4 EUR": b"mixes $ and EUR",
            b"Sales\n\nregion,units,price\nA,NaN,4": b"line 4 has 'NaN' as its units",
            b"region,units,price\nA,,4": b"line 2 has ''",
        }
        for data, cause in causes.items():
            with self.subTest(data):
                result = report(data)
                self.assertEqual((result.returncode, result.stdout), (1, b""))
                self.assertIn(cause, result.stderr)


if __name__ == "__main__":
    unittest.main()
