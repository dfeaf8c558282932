"""The provider for Harbor: `harbor run --env longshore.harbor:LongshoreEnvironment`."""

from .environment import LongshoreEnvironment, RuntimeRequestError

__all__ = ["LongshoreEnvironment", "RuntimeRequestError"]
