"""Compares the next times that `holdfast-agent check` prints with those of croniter, and tests changes of daylight saving: next_times.py AGENT

We differ from croniter on purpose in these rules, in which we follow Debian's cron:

1. If the day of the month or of the week begins with `*`, as `*/2` does, a day must match both fields. croniter needs only one.
2. If neither begins with `*`, one match is enough, even if that field lists all days. croniter treats such a field as `*`.
3. `5/10`, ranges that run backwards, `L`, `#` and a sixth field are errors. CronScheduleTests has these.
4. A fixed time that the clocks skip runs at the end of the gap, and one that they repeat runs once.

A step that is larger than its field is an error too, although Debian's cron accepts it, because `*/90` does not mean every 90 minutes.
"""
import datetime, json, os, pathlib, random, re, struct, subprocess, sys, tempfile, time

from croniter import CroniterBadDateError, croniter

SUPPORT = pathlib.Path(__file__).resolve().parents[2] / "Support"
sys.dont_write_bytecode = True
sys.path.append(str(SUPPORT / "Python"))
from seeds import SEED

FIELDS = [(0, 59, ""), (0, 23, ""), (1, 31, ""), (1, 12, "jan feb mar apr may jun jul aug sep oct nov dec"), (0, 6, "sun mon tue wed thu fri sat")]


def check(schedules, now, zone):
    (folder / "offset").write_bytes(struct.pack("l", int(now.timestamp() - time.time())))
    (folder / "holdfast.yaml").write_text(json.dumps({f"job{index}": {"command": ["true"], "schedule": each} for index, each in enumerate(schedules)}))
    variables = os.environ | {"TZ": zone, "LD_PRELOAD": str(folder / "clock.so")}
    return subprocess.run([agent, "check"], cwd=folder, env=variables, capture_output=True, text=True)


def next_times(schedules, now, zone="UTC"):
    result = check(schedules, now, zone)
    assert result.returncode == 0, result
    return [times.split(", ") for times in re.findall(r"runs next at (.*) \(", result.stdout)]


def random_field(low, high, names):
    def text(number): return random.choice([str.upper, str.lower])(names.split()[number - low]) if names and random.random() < 0.3 else str(number)
    def item():
        first, last = sorted(random.sample(range(low, high + 1), 2))
        return random.choice([text(first), f"{text(first)}-{text(last)}", f"{first}-{last}/{random.randint(1, 6)}"])
    return random.choice(["*", "*", f"*/{random.randint(2, high // 2)}", item(), item(), f"{item()},{item()},{item()}"])


def croniters_times(schedule, now):
    """Lets croniter evaluate the two fields for the day separately, so that rules 1 and 2 apply."""
    def times(*fields, **options):
        iterator = croniter(" ".join(fields), now, **options)
        try: return [iterator.get_next(datetime.datetime).isoformat() for _ in range(3)]
        except CroniterBadDateError: return []
    if schedule.startswith("@"): return times(schedule)
    minute, hour, day, month, weekday = schedule.split()
    if "*" in day + weekday: return times(schedule, day_or=False)
    return sorted({*times(minute, hour, day, month, "*"), *times(minute, hour, "*", month, weekday)})[:3]


def compare_with_croniter():
    random.seed(SEED)
    for _ in range(10):
        now = datetime.datetime.fromtimestamp(random.randrange(28_000_000, 40_000_000) * 60 + 20, datetime.timezone.utc)
        expected = {each: croniters_times(each, now) for each in ("@hourly", "@daily", "@weekly", "@monthly", "@yearly")}
        while len(expected) < 105:
            schedule = " ".join(random_field(*field) for field in FIELDS)
            if times := croniters_times(schedule, now): expected[schedule] = times
        for (schedule, times), ours in zip(expected.items(), next_times(expected, now), strict=True):
            assert ours == times, f"'{schedule}' after {now}: {ours}, but croniter has {times}"
    print("1,000 random schedules have the times of croniter")


# The zone, the present, and the next times of each schedule.
CHANGES = [
    ("Europe/Berlin", "2027-03-28T01:10+01:00", {
        "30 2 * * *": "03-28T03:00+02:00 03-29T02:30+02:00 03-30T02:30+02:00", "0,30 2,3 * * *": "03-28T03:00+02:00 03-28T03:30+02:00 03-29T02:00+02:00",
        "30 * * * *": "03-28T01:30+01:00 03-28T03:30+02:00 03-28T04:30+02:00", "*/30 2 * * *": "03-29T02:00+02:00 03-29T02:30+02:00 03-30T02:00+02:00"}),
    ("Europe/Berlin", "2027-10-31T01:40+02:00", {
        "30 2 * * *": "10-31T02:30+02:00 11-01T02:30+01:00 11-02T02:30+01:00", "30 * * * *": "10-31T02:30+02:00 10-31T02:30+01:00 10-31T03:30+01:00",
        "*/30 2 * * *": "10-31T02:00+02:00 10-31T02:30+02:00 10-31T02:00+01:00"}),
    ("Europe/Berlin", "2027-10-31T02:10+01:00", {"30 2 * * *": "11-01T02:30+01:00 11-02T02:30+01:00 11-03T02:30+01:00"}),
    ("America/New_York", "2027-03-14T01:10-05:00", {
        "30 2 * * *": "03-14T03:00-04:00 03-15T02:30-04:00 03-16T02:30-04:00", "@hourly": "03-14T03:00-04:00 03-14T04:00-04:00 03-14T05:00-04:00"}),
    ("America/New_York", "2027-11-07T00:40-04:00", {
        "30 1 * * *": "11-07T01:30-04:00 11-08T01:30-05:00 11-09T01:30-05:00", "@hourly": "11-07T01:00-04:00 11-07T01:00-05:00 11-07T02:00-05:00"}),
    # These clocks change at midnight, and by half an hour.
    ("America/Havana", "2027-03-13T12:00-05:00", {"@daily": "03-14T01:00-04:00 03-15T00:00-04:00 03-16T00:00-04:00"}),
    ("Australia/Lord_Howe", "2027-10-03T01:00+10:30", {"15 2 * * *": "10-03T02:30+11:00 10-04T02:15+11:00 10-05T02:15+11:00"}),
]


def check_zones():
    for zone, now, expected in CHANGES:
        for (schedule, times), ours in zip(expected.items(), next_times(expected, datetime.datetime.fromisoformat(now), zone), strict=True):
            assert " ".join(each[5:16] + each[19:] for each in ours) == times, f"'{schedule}' in {zone} after {now}: {ours}"
    names = {"": "UTC", "Etc/UTC": "UTC", ":Europe/Berlin": "Europe/Berlin", "/usr/share/zoneinfo/Asia/Tokyo": "Asia/Tokyo", "JST-9": "JST"}
    for zone, name in names.items(): assert f"({name})" in check(["@daily"], datetime.datetime.now(), zone).stdout, zone
    for month in range(1, 13): assert "(CEST/CET)" in check(["@daily"], datetime.datetime(2027, month, 10), "CET-1CEST,M3.5.0,M10.5.0/3").stdout, month
    for zone in "Europe/Berlim", "Europe", "CEST":
        result = check(["@daily"], datetime.datetime.now(), zone)
        assert result.returncode == 78 and f"unknown time zone TZ={zone}" in result.stderr, result
    print("skipped and repeated times run once, and an unknown zone is an error")


agent = pathlib.Path(sys.argv[1]).resolve()
with tempfile.TemporaryDirectory() as name:
    folder = pathlib.Path(name)
    subprocess.run(["clang", "-shared", "-fPIC", f'-DOFFSET_FILE="{folder}/offset"', "-o", folder / "clock.so", SUPPORT / "Preload/wall_clock.c"], check=True)
    compare_with_croniter()
    check_zones()
