"""Uses a cluster with the unmodified python-libjuju. AccessTests runs this, and changes the cluster at each step."""
import asyncio, json, os, pathlib, sys

from juju.controller import Controller
from juju.model import Model

name = sys.argv[1]
configuration = json.load(open(os.environ["HOLDFAST_CONFIG"]))
login = dict(username="admin", password=configuration["token"], cacert=configuration["ca-certificate"])


async def step(text):
    file = pathlib.Path(name)
    file.write_text(text)
    while file.exists():
        await asyncio.sleep(0.05)


async def call(client, method, **item):
    parameters = {"leases": [{"lease": name, "holder": "python", "duration-ms": 600_000, **item}], "timeout-ms": 60_000}
    reply = await client.connection().rpc({"type": "Lease", "version": 1, "request": method, "params": parameters})
    result = reply["response"]["results"][0]
    assert result["outcome"] == "applied", result
    return result["token"]


async def main():
    model = Model()
    await model.connect(endpoint=configuration["controllers"][0], uuid=configuration["model"], **login)
    assert model.uuid == configuration["model"] and not model.applications
    token = await call(model, "Claim")
    await model.disconnect()

    # One client for each controller, so that one of them loses its connection. They learn the other addresses from the
    # controller.
    controllers = [Controller() for _ in configuration["controllers"]]
    for controller, address in zip(controllers, configuration["controllers"]):
        await controller.connect(endpoint=address, **login)
    await step("connected")
    for controller in controllers:
        while not controller.connection().is_open or controller.connection().monitor.reconnecting.locked():
            await asyncio.sleep(0.05)
        assert await call(controller, "Extend", token=token) == token
    await step("new leader")
    # The library dials only once, and all controllers were down for a moment.
    for controller, address in zip(controllers, configuration["controllers"]):
        await controller.connect(endpoint=address, **login)
        assert await call(controller, "Extend", token=token) == token
        await controller.disconnect()


asyncio.run(main())
