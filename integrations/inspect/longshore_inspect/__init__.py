"""The earlier name of `longshore.inspect`."""

from longshore.inspect import LongshoreConfig, LongshoreEnvironment

__all__ = ["LongshoreConfig", "LongshoreEnvironment"]
