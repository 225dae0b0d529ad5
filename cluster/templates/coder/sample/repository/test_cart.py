import unittest

from cart import total


class Total(unittest.TestCase):
    def test_different_items(self) -> None:
        self.assertEqual(total([(6000, 1), (450, 1)]), "$64.50")

    def test_several_of_one_item(self) -> None:
        self.assertEqual(total([(6000, 2)]), "$120.00")
