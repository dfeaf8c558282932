"""The sandbox `longshore` for Inspect."""

from .config import LongshoreConfig
from .environment import LongshoreEnvironment

__all__ = ["LongshoreConfig", "LongshoreEnvironment"]
