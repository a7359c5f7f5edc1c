"""The one way in which tests in Python wait for a condition."""
import time


def wait_for(description, condition, seconds=120, ignoring=()):
    """Returns the first true value of `condition`. An exception of a class in `ignoring` counts as false.

    Each pause is a quarter of the time that has passed, and at most a second. So a short wait ends promptly, and a long one
    leaves the processor to the programs under test. `description` can be a function, which runs only after a time-out.
    """
    start, error = time.monotonic(), None
    while True:
        waited = time.monotonic() - start
        try:
            if value := condition():
                return value
        except ignoring as ignored:
            error = ignored
        if waited > seconds:
            raise AssertionError(f"timed out: {description() if callable(description) else description}") from error
        time.sleep(min(max((time.monotonic() - start) / 4, 0.002), 1))
