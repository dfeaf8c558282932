"""Generates the odd texts and numbers that models and trainers produce."""

import random

from tests.harness import SEED

# No piece begins with a low surrogate, because JSON would join it with a high one before it.
PIECES = ["\ud83d", " \udc00", "\ud800\ud800", "\0", "\\", '"', "\\u004eaN", ':"\\u004eaN"', "NaN", "\r\n", "\u2028"]
PIECES += ["\ufeff", "\uffff", "\x7f\x85", "\x1b[0m", "🦀", "e\u0301", "${{ row.text }}", "{", "]", ",", " "]
WORDS = ["", "NaN", "nan", "Infinity", "-Infinity", "inf", "null", "None", "<NA>", "true", "007", "1e400"]
NUMBERS = [float("nan"), float("inf"), float("-inf"), -0.0, 5e-324, 1.7976931348623157e308, 2**53 + 1, -(10**400), 0]


def odd_rows(count):
    """Each row has a `text`, and a `value` of any JSON type."""
    dice = random.Random(SEED)

    def text():
        return dice.choice(WORDS) if dice.random() < 0.3 else "".join(dice.choices(PIECES, k=dice.randint(1, 6)))

    def value(depth):
        match dice.randrange(5 if depth else 3):
            case 0:
                return text()
            case 1:
                return dice.choice(NUMBERS)
            case 2:
                return dice.choice([None, True, False, dice.random()])
            case 3:
                return [value(depth - 1) for _ in range(dice.randrange(4))]
        return {text(): value(depth - 1) for _ in range(dice.randrange(4))}

    # Whatever the seed, some rows have each piece and each number.
    fixed = [{"text": "".join(PIECES), "value": NUMBERS}, {"text": "NaN", "value": dict.fromkeys(PIECES, WORDS)}]
    return fixed + [{"text": text(), "value": value(3)} for _ in range(count - len(fixed))]
