"""Passes if `answer` holds the sum of the numbers up to the argument."""

import sys
from pathlib import Path

sys.exit(int(Path("answer").read_text()) != sum(range(int(sys.argv[1]) + 1)))
