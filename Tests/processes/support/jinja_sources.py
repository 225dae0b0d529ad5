"""Generates templates from all the syntax, filters, tests and methods that a node accepts."""

import json
import random
import re
from collections.abc import Iterator
from typing import Any

TEXTS = [
    "", "Ann Lee", " a  b\tc ", "a\r\nb\r\n\r\nc\r\n", "a\nb\rc", "Köln", "Ko\u0308ln", "बिलों की सूची", "👍🏽 ok",
    "ΟΔΟΣ ΣΑΣ.", "ǆß İi", "it's \"x\"", "'\u0301", "offer.pdf", "one two-three (four) five six", "404",
    " -1_000 ", "1 2", "2.5e1", "٤٢", "0x10", "9007199254740993", "123456789012345678901234567890", "nan",
]  # fmt: skip
# Python prints these as escapes within a list, and a template does not. So they are only given to single functions.
UNPRINTABLE = ["a\u00a0b\u2028c\x85d\x0b", "\x1c 7\x1f", "👩\u200d💻 x", "\u30007\u00a0", "1\x002"]
NUMBERS = [
    0, 1, 2, 3, 7, -1, -3, 25, 404, True, False, 0.1, 0.5, 2.5, -7.5, 1.115, 2.675, 1e-7, 1e22, 2**53, 2**53 + 1,
    1700000000123456789, -(2**63), 2**64, 2**64 + 1,
]  # fmt: skip
MAPPINGS = [{}, {"verify": 1, "refund": "b", "close": None}, {"404": "x", "id": 2, "v": {"id": [1, 2]}}]
LISTS = [
    [], ["b", "A", "c", "a"], [3, 1.5, 2, True, 1], ["Köln", "Ko\u0308ln", "Kz"], [[2, "b"], [1, "z"], [1, "a"]],
    [None, "", 0], [{"id": 2, "v": "x"}, {"id": 1, "v": "Y"}, {"id": 1, "v": "x"}], [{"id": 2}, {"v": {"id": 1}}],
    ["1", " 2 ", "x"],
]  # fmt: skip
GIVEN: dict[str, list[Any]] = {"T": TEXTS, "N": NUMBERS, "M": MAPPINGS, "L": LISTS, "U": UNPRINTABLE}
VARIABLES = {f"{kind.lower()}{index}": value for kind, values in GIVEN.items() for index, value in enumerate(values)}

# A capital letter after `$` stands for a value: a text, a part of one, a number, a small integer, a Boolean, a list,
# a mapping, a key, the path of an attribute, the name of a filter, or any value.
LITERALS = {
    "P": [
        "''", "' '", "'\\n'", "'\\r\\n'", "'a'", "'o'", "'ö'", "'बिल'", "'👍'", "'.pdf'", "\"Ann\"", "'> '",
        "'\\x41\\101\\u00e9'", "'\\U0001F44D'", "'\\d\\\\\\''", "'a\\\nb'", "'}}'", "'%}'",
    ],
    "N": ["2.0", "0.0", "1e3", "0.25", "9.5e15", "1e16", "9007199254740992.0", "18446744073709551617"],
    "I": ["0", "1", "2", "3", "5", "9", "(-1)", "(-2)", "70"],
    "B": ["true", "false", "True", "False"],
    "K": ["'id'", "'v'", "'verify'", "'404'", "404", "1", "'1'", "true", "2.5"],
    "A": ["'id'", "'v'", "'v.id'", "0", "'1'", "none"],
    "F": [
        "'lower'", "'upper'", "'trim'", "'int'", "'float'", "'string'", "'length'", "'first'", "'abs'", "'round'",
        "'list'", "'default'", "'tojson'", "'id'",
    ],
    "X": ["none", "None", "missing"],
}  # fmt: skip
FORMS = {
    "T": [
        "$T | upper", "$T | lower", "$T | capitalize", "$T | title", "$T | trim", "$T | reverse", "$T | first",
        "$T | last", "$T | string", "$T | safe", "$T | indent", "$T | truncate", "$T.upper()", "$T.lower()",
        "$T.strip()", "$T | replace($P, $P)", "$T.replace($P, $P)", "$T | truncate($I)",
        "$T | truncate($I, $B, $P, $I)", "$T | truncate(length=9, leeway=0)", "$T | indent($I)",
        "$T | indent($P, first=$B)", "$T[$I]", "$T[$I:$I]", "$T[:$I]", "$T[$I:]", "$T ~ $X", "$T + $T", "$P * $I",
        "$I * $P", "$L | join", "$L | join($P)", "$L | join($P, attribute=$A)", "$P.join($L)", "$X | string",
        "$X | tojson", "$X | tojson($I)", "$X | tojson(indent=$P)",
    ],
    "N": [
        "$N + $N", "$N - $N", "$N * $N", "$N / $N", "$N // $N", "$N % $N", "-$N", "+$N", "-$N | abs", "$N | abs",
        "$N | round", "$N | round($I)", "$N | int", "$N | float", "$T | int", "$T | float", "$X | int($I)",
        "$X | float(default=$I)", "$T | length", "$L | count", "$M | length", "$L | sum",
        "$L | sum(attribute=$A)", "$N + $N * $I - $I", "$N // $I % $I", "$I / $N * $I",
    ],
    "B": [
        "$N == $N", "$N != $N", "$N < $N", "$N <= $N", "$N > $N", "$N >= $N", "$T == $T", "$T != $T", "$T < $T",
        "$T <= $T", "$T > $T", "$T >= $T", "$L == $L", "$L != $L", "$L < $L", "$L <= $L", "$L > $L", "$L >= $L",
        "$X is defined", "$X is undefined", "$X is none", "$X is true", "$X is false", "$X is boolean",
        "$X is string", "$X is number", "$X is integer", "$X is mapping", "$X is iterable", "$X is not sequence",
        "$N is even", "$N is odd", "$N is divisibleby 3", "$N is divisibleby($N)", "$X == $X", "$M == $M",
        "$N < $N <= $N", "$P in $T", "$P not in $T", "$X in $L", "$K in $M", "not $X", "not $N == $N",
        "$B or $B and not $B", "$T.startswith($P)", "$T.endswith($P)", "$T.startswith(($P, $P))",
        "$T.endswith(($P, $P))",
    ],
    "L": [
        "[]", "()", "($X,)", "[$X, $X,]", "($X, $X)", "[$T, $T, $T]", "[$N, $N, $N]", "($N, $N)", "$L + $L",
        "$L[$I:$I]", "$L[:]", "$L | list", "$L | reverse", "$L | sort", "$L | unique", "$T | list", "$M | list",
        "$M | items", "$M.items()", "$M.keys()", "$M.values()", "$T.split()", "$T.split($P)", "$L | sort($B, $B)",
        "$L | sort(attribute=$A)", "$L | sort(attribute='id,v', reverse=$B)", "$M.items() | sort", "$L | map($F)",
        "$L | map(attribute=$A)", "range($I)", "range($I, $I)", "range($I, $I, $I)",
    ],
    "M": ["{}", "{$K: $X}", "{$K: $X, $K: $X, $K: $X}", "{'z': $N, 'a': $T}", "$M | combine($M)"],
    "X": [
        "$M.id", "$M.v.id", "$M[$K]", "$L[$I]", "$L.0", "$M.get($K)", "$M.get($K, $X)", "$X or $X", "$X and $X",
        "$X if $B", "$X if $X else $X", "$X | default", "$X | default($X)", "$X | d($X, $B)", "$I ~ $I * $I",
        "$L | first", "$L | last", "$L | min", "$L | max",
    ],
}  # fmt: skip
# `$S` stands for further statements, and `$-` for the control of white space.
STATEMENTS = [
    "{{$- $X $-}}", "{{ x }}{{ y }}", " a \n", "\r\n b\r", "{#$- {{ x }} $-#}",
    "{%$- raw $-%} {{ x }} {%$- endraw $-%}", "{%$- set x = $X $-%}{{ x }}", "{%+ if $X $-%}$S{%$- endif %}",
    "{% if $B %}$S{% elif $B %}$S{% else %}$S{% endif %}",
    "{% for y in $L $-%}{{ y }}$S{%$- else %}$S{% endfor %}",
    "{% for y in $T if y != $P %}{{ loop.index }}{{ y }}{% endfor %}",
    "{% for y, z in $M.items() %}{{ y }}={{ z }};{% endfor %}", "{% for y in $M %}$S{% endfor %}",
    "{% for y in $L %}{{ [loop.index0, loop.revindex, loop.revindex0, loop.first, loop.last] }}{% endfor %}",
    "{% for y in $L %}{{ loop.length }}{{ loop.depth }}{{ loop.previtem }}{{ loop.nextitem }}{% endfor %}",
]  # fmt: skip


class Sources:
    def __init__(self, seed: int) -> None:
        self.chance = random.Random(seed)

    def generate(self, count: int) -> Iterator[str]:
        """Each form comes in turn with plain operands, and with nested ones. A tenth are statements."""
        forms = [form for forms in FORMS.values() for form in forms]
        of_text = [form for form in forms if form.startswith("$T")]
        for index in range(count):
            if index % 10 == 0:
                # Reading `x` first keeps Jinja from hiding its given value in a scope that sets it later.
                yield "{{ x }}" + self.fill("$S$S$S", 2)
            elif index % 10 == 1:
                form = self.chance.choice(of_text).replace("$T", "$U", 1).replace("$X", "$P")
                yield "{{ (" + self.fill(form, 0, slips=False) + ") | tojson }}"
            else:
                yield (
                    "{{ "
                    + self.fill(forms[(index - index // 10) % len(forms)], self.chance.choice((0, 0, 1, 2)))
                    + " }}"
                )

    def fill(self, form: str, depth: int, slips: bool = True) -> str:
        if slips and "$T" in form and "$P" in form and self.chance.random() < 0.6:
            # A part that is chosen apart from the text is seldom in it.
            index = self.chance.randrange(len(TEXTS))
            form = re.sub(r"\$P", lambda _: self.part(TEXTS[index]), form.replace("$T", f"t{index}"))
        return re.sub(r"\$([A-Z-])", lambda found: self.value(found[1], depth, slips), form)

    def part(self, text: str) -> str:
        start = self.chance.randint(0, len(text))
        part = self.chance.choice((text[:start], text[start:], text[start : start + 1]))
        return json.dumps(part, ensure_ascii=False)

    def value(self, kind: str, depth: int, slips: bool) -> str:
        choice, chance = self.chance.choice, self.chance.random
        if kind == "-":
            return choice(("", "", "-"))
        if kind == "S":
            return self.fill(choice(STATEMENTS), depth - 1) if depth >= 0 else "."
        # Now and then a value has another type than its place expects.
        if kind == "X" or (slips and chance() < 0.06):
            kind = choice("TPNIBLMX")
        if kind in FORMS and depth > 0 and chance() < 0.6:
            return "(" + self.fill(choice(FORMS[kind]), depth - 1) + ")"
        names = [name for name in VARIABLES if name[0] == kind.lower()]
        picked = choice(names + LITERALS.get(kind, []))
        return f"({picked})" if picked[0].isdigit() else picked
