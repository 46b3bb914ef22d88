"""Django Channels' layer through the nodes whose ports are given: messages to channels and groups."""

import asyncio
import sys

from channels_redis.core import RedisChannelLayer

MESSAGES = 50
# The layer blocks for 5 s at a time, which is also the default timeout of redis-py 8. The two would race, with Redis too.
SOCKET_TIMEOUT_SECONDS = 30


async def main(ports: list[int]) -> None:
    """Each process of an application would have a layer of its own."""
    layers = [RedisChannelLayer(hosts=[{"host": "127.0.0.1", "port": port, "socket_timeout": SOCKET_TIMEOUT_SECONDS}]) for port in ports]
    sender, receiver = layers[0], layers[-1]
    channel = await receiver.new_channel()
    waiting = asyncio.create_task(receiver.receive(channel))
    await asyncio.sleep(0)
    for number in range(MESSAGES):
        await sender.send(channel, {"type": "number", "number": number})
    numbers = [(await waiting)["number"]]
    while len(numbers) < MESSAGES:
        numbers.append((await receiver.receive(channel))["number"])
    assert numbers == list(range(MESSAGES)), numbers
    # Longer than the layer waits at a time: it has to ask again.
    late = asyncio.create_task(receiver.receive(channel))
    await asyncio.sleep(6)
    await sender.send(channel, {"type": "late"})
    assert (await asyncio.wait_for(late, 5))["type"] == "late"
    members = [await layer.new_channel() for layer in layers]
    for layer, member in zip(layers, members, strict=True):
        await layer.group_add("all", member)
    await sender.group_send("all", {"type": "hello"})
    for layer, member in zip(layers, members, strict=True):
        assert (await layer.receive(member))["type"] == "hello"
    await sender.group_discard("all", members[0])
    for layer in layers:
        await layer.close_pools()
    print("Django Channels: channels and groups work")


if __name__ == "__main__":
    asyncio.run(main([int(port) for port in sys.argv[1:]]))
