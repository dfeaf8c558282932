"""The errors on which the providers and the callers of `batch` branch."""


class FleetError(RuntimeError):
    """The infrastructure has failed, so the task must be retried and not scored.

    This is neither an `OSError` nor a `TimeoutError`, because harnesses report those to the model and carry on.
    """


class RefusedError(RuntimeError):
    """A request cannot be served as it is. `code` is the HTTP status, or the code of a Connect RPC."""

    def __init__(self, message: str, code: int | str = 400) -> None:
        super().__init__(message)
        self.code = code


class PrepareError(RuntimeError):
    """A step that the rows depend on has failed, such as the `prepare` script of a batch, so no row has run."""


class UnscoredWarning(UserWarning):
    """A run has ended with rows that neither passed nor failed. Rates and means leave those rows out."""


class CommandTimeoutError(RuntimeError):
    """A command has run for longer than its timeout."""
