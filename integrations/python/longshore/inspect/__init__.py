"""The provider for Inspect: `inspect eval --sandbox longshore`."""

from .config import LongshoreConfig
from .environment import LongshoreEnvironment

__all__ = ["LongshoreConfig", "LongshoreEnvironment"]
