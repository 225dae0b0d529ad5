"""From Python 3.14, an annotation may name what is not defined yet, or only for type checkers."""

import sys
from typing import TYPE_CHECKING, ClassVar

import pytest

from meshnode import Actor, AgentMesh, method
from meshnode._values import _shown
from turn_support import Wallet

if TYPE_CHECKING:
    from decimal import Decimal

pytestmark = pytest.mark.skipif(sys.version_info < (3, 14), reason="earlier versions evaluate annotations at once")


def test_an_annotation_that_is_not_needed_is_not_evaluated() -> None:
    @AgentMesh().actor("/pools/{name}")
    class Pool(Actor[Wallet]):
        prices: ClassVar[dict[str, Decimal]] = {}

        @method
        async def put(self, amount: int) -> None: ...

    def charge(amount: Decimal) -> None: ...

    assert _shown.of_call(charge, (1,), {}) == {"amount": 1}


def test_an_annotation_that_is_needed_gets_a_clear_error() -> None:
    with pytest.raises(TypeError, match=r"Pool\.put has an annotation that is not for JSON: .*Decimal"):

        @AgentMesh().actor("/pools/{name}")
        class Pool(Actor[Wallet]):
            @method
            async def put(self, amount: Decimal) -> None: ...

    with pytest.raises(TypeError, match=r"'price' has an annotation without a JSON Schema: .*Decimal"):

        @AgentMesh().agent
        async def price(amount: Decimal) -> int:
            return 1
