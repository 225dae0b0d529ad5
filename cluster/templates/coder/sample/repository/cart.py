from sample_money import dollars


def total(lines: list[tuple[int, int]]) -> str:
    """Each line has a price in cents and a quantity."""
    return dollars(sum(price for price, quantity in lines))
