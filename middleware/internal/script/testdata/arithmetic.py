"""Prints calculations with their results by Python's decimal: literals, fields, the record, the result."""

import decimal
import operator
import random
import sys
from decimal import Decimal

EXACT = decimal.Context(prec=5000, traps=[decimal.Inexact])
ROUNDED = decimal.Context(prec=28)
decimal.setcontext(EXACT)
rng = random.Random(1)


def divide(a, b):
    try:
        return a / b
    except decimal.Inexact:
        return ROUNDED.divide(a, b)


def floor_divide(a, b):
    """The // of decimal rounds toward zero. That of scripts rounds down, like that of int."""
    return a // b - (1 if a % b and (a < 0) != (b < 0) else 0)


ARITHMETIC = {"+": operator.add, "-": operator.sub, "*": operator.mul, "/": divide, "//": floor_divide, "%": lambda a, b: a - b * floor_divide(a, b)}
COMPARISONS = {"==": operator.eq, "!=": operator.ne, "<": operator.lt, "<=": operator.le, ">": operator.gt, ">=": operator.ge}


def number():
    digits = rng.choice([0, 1, 2, 5, 8, 10, 125, 10 ** rng.randrange(25), 10 ** rng.randrange(25) - 1, 2**31, 2**63, rng.randrange(10 ** rng.randrange(1, 45))])
    return format(Decimal(digits * rng.choice([1, 1, -1])).scaleb(-rng.choice([0, 0, 1, 2, 2, 7, 30])), "f")


def tree(depth, fields):
    if depth == 0:
        fields.append(number())
        return f"({fields[-1]})", f"r[{len(fields) - 1}]", Decimal(fields[-1])
    return combine(ARITHMETIC, tree(rng.randrange(depth), fields), tree(depth - 1, fields))


def combine(operators, x, y):
    name = rng.choice(list(operators))
    is_undefined = x[2] is None or y[2] is None or name in ("/", "//", "%") and y[2] == 0
    value = None if is_undefined else operators[name](x[2], y[2])
    if isinstance(value, Decimal) and value.as_tuple().exponent > 0:
        value = value.quantize(1)  # scripts write 1E+2 as 100
    return f"({x[0]} {name} {y[0]})", f"({x[1]} {name} {y[1]})", value


for _ in range(int(sys.argv[1])):
    fields = []
    if rng.random() < 0.2:
        literals, reads, value = combine(COMPARISONS, tree(rng.randrange(2), fields), tree(0, fields))
        result = str(value).lower()
    else:
        literals, reads, value = tree(rng.randrange(1, 4), fields)
        result = value is not None and format(value if value else abs(value), "f")
    print(literals, reads, "[" + ",".join(fields) + "]", "zero" if value is None else result, sep="\t")
