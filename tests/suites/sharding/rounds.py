"""redis-py in rounds, see programs.py: `rounds.py NAME PORT...`. With one port it is a plain client, with several a RedisCluster.

The number of a round is a job. A script pushes and publishes it, a blocked worker moves it to the list, and a subscriber hears of it.
The library follows MOVED, but sends nothing else again, so it hides no error.
"""

import itertools
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import redis
from redis.backoff import NoBackoff
from redis.cluster import ClusterNode
from redis.exceptions import RedisClusterException
from redis.retry import Retry

from programs import LISTS, SUBSCRIBER_LOST

PATIENCE_SECONDS = 60
OFFER = "redis.call('RPUSH', KEYS[1], ARGV[1]) redis.call('PUBLISH', ARGV[2], ARGV[1])"

name, ports = sys.argv[1], [int(port) for port in sys.argv[2:]]
options = {"retry": Retry(NoBackoff(), 0), "socket_timeout": 2 * PATIENCE_SECONDS, "decode_responses": True}
plain = [redis.Redis("127.0.0.1", port, **options) for port in ports]
client = plain[0] if len(ports) == 1 else redis.RedisCluster(startup_nodes=[ClusterNode("127.0.0.1", port) for port in ports], **options)
offer = client.script_load(OFFER)


def hear(subscriber):
    try:
        message = subscriber.get_message(timeout=PATIENCE_SECONDS)
    except redis.ConnectionError as error:
        raise redis.ConnectionError(f"{SUBSCRIBER_LOST}: {error}") from error
    assert message, "the subscriber stays connected, but hears nothing"
    return message["data"]


def work(number, subscriber, channel):
    key, done, job = f"{name}:{number}", f"{{{name}:{number % LISTS}}}", str(number)
    client.set(key, job)
    worker = ThreadPoolExecutor(1).submit(client.blmove, f"{done}:{job}", done, PATIENCE_SECONDS)
    # So the worker waits most of the time, and moves meet it.
    time.sleep(0.02)
    read = client.pipeline(transaction=False).get(key).get(f"{key}:none").execute()
    assert read == [job, None], f"it reads {read}"
    client.evalsha(offer, 1, f"{done}:{job}", job, channel)
    assert worker.result() == job, f"the worker gets {worker.result()}"
    assert (heard := hear(subscriber)) == job, f"the subscriber hears {heard}"


def main():
    subscriber = None
    for number in itertools.count():
        try:
            if not subscriber:
                # A new channel: the message of a failed round may still come.
                subscriber, channel = plain[number % len(plain)].pubsub(), f"{name}:{number}"
                subscriber.subscribe(channel)
                hear(subscriber)
            work(number, subscriber, channel)
            print(number, "ok", flush=True)
        except AssertionError as error:
            print(number, "wrong", error, flush=True)
        except (redis.RedisError, RedisClusterException) as error:
            print(number, "error", type(error).__name__, error, flush=True)
            subscriber.close()
            subscriber = None
            time.sleep(0.1)


main()
