"""Decides when a controller is silent, and limits what the client then does. Has no side effects.

`SilenceDetector` is the same state machine as in the Swift client. All times are in seconds.
"""

from math import inf
from typing import Literal

# The shortest times before and after the ping. Together, they are about as long as an election.
BEFORE_PING, AFTER_PING = 0.15, 0.35
# With longer waits, the calls time out before the detector could report anything.
LONGEST_WAIT = 2.0


class SilenceDetector:
    """A controller is silent if it answers nothing while a program waits for a call, not even a ping."""

    def __init__(self, round_trip: float) -> None:
        # How long the client recently had to wait for a response. A long wait raises this, and a short one halves it.
        self._usual_wait = min(round_trip, LONGEST_WAIT)
        # The wait does not fall below the shorter of these, because concurrent calls get responses much more often.
        self._round_trips = (round_trip, round_trip)
        self._open_calls = 0
        self._wait_start: float | None = None
        self._ping_time: float | None = None
        self.is_silent = False

    @property
    def deadline(self) -> float:
        """When the caller must call `check`."""
        if self._wait_start is None or self.is_silent:
            return inf
        if self._ping_time is None:
            return self._wait_start + max(BEFORE_PING, self._usual_wait * 2)
        return self._ping_time + max(AFTER_PING, self._usual_wait * 4)

    def call_began(self, now: float) -> None:
        self._open_calls += 1
        if self._wait_start is None:
            self._wait_start = now

    def call_ended(self) -> None:
        """If the call has got a response, call `responded` afterwards."""
        self._open_calls -= 1

    def responded(self, now: float) -> None:
        if self._wait_start is not None:
            self._usual_wait /= 2
            self._raise_usual_wait(max(now - self._wait_start, min(self._round_trips)))
        self._wait_start, self._ping_time, self.is_silent = now if self._open_calls else None, None, False

    def measured(self, round_trip: float) -> None:
        """Records how long a ping has taken."""
        self._round_trips = (self._round_trips[1], round_trip)

    def check(self, now: float) -> Literal["ping", "report-silence"] | None:
        if now < self.deadline:
            return None
        # If this check is late, the client itself is slow, and may not have read a response yet.
        self._raise_usual_wait(now - self.deadline)
        if self._ping_time is None:
            self._ping_time = now
            return "ping"
        self.is_silent = self.deadline <= now
        return "report-silence" if self.is_silent else None

    def _raise_usual_wait(self, time: float) -> None:
        self._usual_wait = min(max(self._usual_wait, time), LONGEST_WAIT)


class Budget:
    """Allows `reserve` actions at once, and one more after each `interval`."""

    def __init__(self, reserve: int, interval: float) -> None:
        self._reserve, self._interval, self._full_at = reserve, interval, -inf

    def spend(self, now: float) -> bool:
        if self._full_at > now + (self._reserve - 1) * self._interval:
            return False
        self._full_at = max(self._full_at, now) + self._interval
        return True
