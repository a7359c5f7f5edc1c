"""The contenders of the table in `holders` that are not written in Swift: holder_programs.py KIND

Each contender competes for the leases LEASE_PREFIX0, LEASE_PREFIX1 and so on. There are LEASE_COUNT of them, and they last for LEASE_SECONDS.
While it may use a lease, it keeps appending the name, the token and the monotonic time to the file `steps`. While the file `stop` exists,
it gives up its leases. With LOAD=computing, the work keeps all cores busy.

Each kind imports its libraries itself, so that the service starts quickly.
"""
import contextlib, os, signal, sys, threading, time

SECONDS, COMPUTES = int(os.environ["LEASE_SECONDS"]), os.environ["LOAD"] == "computing"
LEASES = [f"{os.environ['LEASE_PREFIX']}{number}" for number in range(int(os.environ["LEASE_COUNT"]))]
PAUSE = 1 if len(LEASES) > 100 else 0.1
STEPS = os.open("steps", os.O_WRONLY | os.O_CREAT | os.O_APPEND)
PR_SET_DUMPABLE = 4
now = time.monotonic


def is_stopped(): return os.path.exists("stop")


def step(lease, token, is_safe):
    """Records one step and returns true, if the work may continue. The time is read first, in case the process pauses."""
    start = now()
    if is_stopped() or not is_safe(): return False
    os.write(STEPS, f"{lease} {token} {start}\n".encode())
    return True


def step_with(lease): return step(lease.name, lease.token, lambda: lease.is_safe and not lease.requested.is_set())


def pause():
    end = now() + PAUSE
    if not COMPUTES: time.sleep(PAUSE)
    while now() < end: pass


def compute():
    while True: pass


def leak_threads():
    """Uses up the limit of processes while the file `leak` exists."""
    with contextlib.suppress(RuntimeError):
        while os.path.exists("leak") and threading.active_count() < 500: threading.Thread(target=time.sleep, args=[999], daemon=True).start()


def fork_workers(marker: str) -> None:
    """When the file `fork` appears, creates the file `marker`, and starts two workers that ignore SIGTERM.

    They continue the caller's loop, and one leaves the process group. If the file `hide` exists, all three processes forbid core dumps,
    so that /proc can hide them.
    """
    if not os.path.exists("fork") or os.path.exists(marker):
        return
    if os.path.exists("hide"):
        import ctypes
        ctypes.CDLL(None).prctl(PR_SET_DUMPABLE, ctypes.c_long(0))
    open(marker, "w").close()
    for is_daemon in False, True:
        if os.fork() == 0:
            signal.signal(signal.SIGTERM, signal.SIG_IGN)
            if is_daemon:
                os.setsid()
            threading.Thread(target=exit_after_trial, daemon=True).start()
            return


def exit_after_trial() -> None:
    """Ends a worker that nothing has killed, when the trial removes its folder."""
    while os.path.exists("fork"):
        time.sleep(1)
    os._exit(0)


def service():
    """The program that a supervisor runs under a lease. If it computes, it has workers that ignore SIGTERM or leave its process group."""
    with open("pid", "w") as file: print(os.getpid(), file=file)
    if COMPUTES:
        os.nice(19)
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        for number in range(30):
            if os.fork() == 0:
                if number % 10 == 0: os.setpgid(0, 0)
                break
    while step(LEASES[0], os.environ["HOLDFAST_TOKEN"], lambda: True):
        leak_threads()
        fork_workers("pid.forked")
        pause()


def slow():
    """A program that needs the holder of a lease. It ignores the file `stop`, and works on for two seconds after SIGTERM."""
    with open("slow-pid", "w") as file: print(os.getpid(), file=file)
    ends = [float("inf")]
    signal.signal(signal.SIGTERM, lambda *_: ends.append(now() + 2))
    while (start := now()) < min(ends):
        os.write(STEPS, f"{LEASES[0]} {os.environ['HOLDFAST_TOKEN']} {start}\n".encode())
        leak_threads()
        fork_workers("slow-pid.forked")
        time.sleep(PAUSE)


def threads():
    import holdfast
    client = holdfast.Client()
    while True:
        while is_stopped(): time.sleep(PAUSE)
        with contextlib.suppress(holdfast.LeaseLostError), contextlib.ExitStack() as held:
            leases = [held.enter_context(client.lease(name, duration=SECONDS)) for name in LEASES]
            for _ in range(4 * COMPUTES): threading.Thread(target=compute).start()
            while all(map(step_with, leases)): pause()


def tasks():
    import asyncio, holdfast

    async def contend(client, name):
        while True:
            while is_stopped(): await asyncio.sleep(PAUSE)
            with contextlib.suppress(holdfast.LeaseLostError):
                async with client.lease(name, duration=SECONDS) as lease:
                    while step_with(lease):
                        if COMPUTES: pause()
                        else: await asyncio.sleep(PAUSE)

    async def main():
        client = holdfast.AsyncClient()
        await asyncio.gather(*(contend(client, name) for name in LEASES))

    asyncio.run(main())


def claim():
    """A script that relies on what `lease claim --timeout` prints, and repeats that command to keep its lease."""
    import concurrent.futures, json, subprocess
    holder = ["--holder", f"app/{os.getpid()}"]

    def request(lease):
        """Returns the token, and until when it is safe."""
        command = ["holdfast", "lease", "claim", lease, *holder, "--for", f"{SECONDS}s", "--timeout", "10m", "--format", "json"]
        grant = json.loads(subprocess.run(command, stdout=subprocess.PIPE).stdout)
        return grant["token"], now() + grant["expires-in-ms"] / 1000

    def contend(lease):
        token, end, pending = None, 0, None
        while True:
            if pending and pending.done(): (token, end), pending = pending.result(), None
            if not pending and not is_stopped() and end - now() < SECONDS * 0.65: pending = pool.submit(request, lease)
            if not step(lease, token, lambda: now() < end) and is_stopped() and token and not pending:
                subprocess.run(["holdfast", "lease", "revoke", lease, *holder, "--token", str(token)])
                token, end = None, 0
            time.sleep(PAUSE)

    with concurrent.futures.ThreadPoolExecutor(2 * len(LEASES)) as pool:
        contenders = []
        for lease in LEASES:
            contenders.append(pool.submit(contend, lease))
            time.sleep(0.5)
        for contender in contenders: contender.result()


def juju():
    """A unit that uses Juju's facade. It connects to the next controller after an error, and counts its tenures instead of tokens."""
    import aiohttp, asyncio, itertools, json
    settings = json.load(open(os.environ["HOLDFAST_CONFIG"]))
    claim = {"application-tag": f"application-{LEASES[0]}", "unit-tag": settings["account"], "duration": SECONDS}
    tenure, end = 0, 0

    async def call(socket, facade, version, method, parameters, timeout=2):
        await socket.send_json({"request-id": 1, "type": facade, "version": version, "request": method, "params": parameters})
        return (await asyncio.wait_for(socket.receive_json(), timeout))["response"]

    async def contend(socket):
        nonlocal tenure, end
        await call(socket, "Admin", 3, "Login", {"auth-tag": settings["account"], "credentials": settings["token"]})
        while True:
            while is_stopped(): await asyncio.sleep(PAUSE)
            start = now()
            error = (await call(socket, "LeadershipService", 2, "ClaimLeadership", {"params": [claim]}))["results"][0].get("error")
            if not error:
                tenure, end = tenure if now() < end else round(now() * 1000), start + SECONDS * 0.99 - 0.25
                await asyncio.sleep(SECONDS / 3)
            elif error["code"] == "leadership claim denied":
                await call(socket, "LeadershipService", 2, "BlockUntilLeadershipReleased", {"Name": LEASES[0]}, timeout=None)
            else: return

    async def main():
        async with aiohttp.ClientSession() as session:
            for address in itertools.cycle(settings["controllers"]):
                with contextlib.suppress(aiohttp.ClientError, OSError, KeyError, TypeError):
                    socket = await asyncio.wait_for(session.ws_connect(f"wss://{address}/api", ssl=False, heartbeat=8), 2)
                    try: await contend(socket)
                    finally: asyncio.ensure_future(socket.close())
                await asyncio.sleep(0.2)

    threading.Thread(target=asyncio.run, args=[main()]).start()
    while True:
        step(LEASES[0], tenure, lambda: now() < end)
        time.sleep(PAUSE)


{kind.__name__: kind for kind in [service, slow, threads, tasks, claim, juju]}[sys.argv[1]]()
