"""The script of the analyst's skill reads CSV files as spreadsheets save them, or says what is wrong."""

import itertools
import subprocess
import sys
import unittest

from support import ROOT

SCRIPT = ROOT / "cluster/templates/analyst/skills/sales-report/revenue.py"


def report(data):
    command = [sys.executable, "-X", "utf8", SCRIPT, "/dev/stdin", "region"]
    return subprocess.run(command, input=data, capture_output=True, timeout=60, check=False)


class SalesReport(unittest.TestCase):
    def test_each_form_of_a_file_gives_the_same_table(self):
        forms = [(",", "4.50"), (";", "4,50"), ("\t", "4.5")]
        for encoding, (delimiter, price) in itertools.product(["utf-8-sig", "cp1252", "utf-16"], forms):
            rows = [["Region", "Units ", "Price"], ["Süd", "2", price], ["A|B", "1", "3"], ["", "", ""]]
            result = report("".join(delimiter.join(row) + "\r\n" for row in rows).encode(encoding))
            with self.subTest(encoding=encoding, delimiter=delimiter):
                self.assertEqual(result.stdout.decode().splitlines()[2:], ["| Süd | 9.00 |", r"| A\|B | 3.00 |"])

    def test_a_number_that_can_have_no_thousands_separator_is_read(self):
        for price, revenue in {".99": "7.92", "0,125": "1.00", "5E-02": "0.40", "1000,125": "8,001.00"}.items():
            self.assertIn(f"| A | {revenue} |", report(f"region;units;price\nA;8;{price}".encode()).stdout.decode())

    def test_a_doubtful_file_is_refused_with_the_cause(self):
        causes = {
            b"PK\3\4\0": b"save it as CSV",
            b"area,units,price\n": b"needs one column 'region'",
            b"region;units;price\nA;1;1.200": b"line 2 has '1.200'",
            b'region,units,price\nA,1,"1,200"': b"line 2 has '1,200'",
            b"region,units,price\nA,1,4,50": b"line 2 has 4 columns",
            b"region,units,price\nA,,4": b"line 2 has ''",
        }
        for data, cause in causes.items():
            with self.subTest(data):
                result = report(data)
                self.assertEqual((result.returncode, result.stdout), (1, b""))
                self.assertIn(cause, result.stderr)


if __name__ == "__main__":
    unittest.main()
