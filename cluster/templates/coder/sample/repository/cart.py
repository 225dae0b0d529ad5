def total(lines: list[tuple[int, int]]) -> str:
    """Each line has a price in cents and a quantity."""
    cents = sum(price for price, quantity in lines)
    return f"${cents / 100:,.2f}"
