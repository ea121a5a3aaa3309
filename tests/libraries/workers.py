"""A worker of Celery or arq runs each job, and never ends, while its node pauses and dies.

The node is paused under load, as a follower and as the master. Then its machine dies in both
roles, and jobs arrive at another node right afterwards. The worker has no job at the moment of a
death, because Redis loses what it has popped for a client but not yet sent, too.
"""

import asyncio
import os
import signal
import subprocess
import sys
import threading
import time
from pathlib import Path

from harness.network import Loopback
from harness.nodes import Nodes
from harness.processes import PROCESSES, crash, supervised
from harness.waiting import eventually
from servers import PORT, SETTINGS, ask

DONE = Path("done")


def record(number):
    with DONE.open("a") as done:
        print(number, file=done)


def write_other_keys(ip):
    """Another application shares the cluster, which must not disturb the `WATCH` of arq."""
    while True:
        ask(ip, "MSET", *(f"other:{number // 2}" for number in range(2000)))
        time.sleep(0.02)


class Celery:
    """With the settings that it comes with."""

    def __init__(self, ip):
        import celery

        self.app = celery.Celery("test", broker=f"redis://{ip}:{PORT}", set_as_current=False)
        self.app.task(name="record")(record)

    def work(self):
        self.app.worker_main(["worker", "--concurrency=1", "--without-mingle", "--loglevel=ERROR"])

    def enqueue(self, number):
        self.app.send_task("record", [number])

    @staticmethod
    def is_idle(ip):
        is_blocked = "cmd=brpop" in str(ask(ip, "CLIENT", "LIST"))
        return is_blocked and ask(ip, "EXISTS", "celery", "unacked") == 0


class Arq:
    """It is told to connect again, without which it ends whenever any server does."""

    def __init__(self, ip):
        from arq.connections import RedisSettings
        from redis import ConnectionError
        from redis.asyncio.retry import Retry
        from redis.backoff import ConstantBackoff

        retry = Retry(ConstantBackoff(0.1), 600)
        self.settings = RedisSettings(ip, PORT, retry=retry, retry_on_error=[ConnectionError])
        self.loop, self.pool = asyncio.new_event_loop(), None

    def work(self):
        import arq

        async def job(_, number):
            record(number)

        asyncio.set_event_loop(self.loop)
        functions = [arq.func(job, name="record")]
        arq.Worker(functions, redis_settings=self.settings, poll_delay=0.05).run()

    def enqueue(self, number):
        import arq

        self.pool = self.pool or self.loop.run_until_complete(arq.create_pool(self.settings))
        job = self.loop.run_until_complete(self.pool.enqueue_job("record", number))
        assert job, f"arq takes the new job {number} for one that exists"

    @staticmethod
    def is_idle(ip):
        return ask(ip, "EXISTS", "arq:queue") == 0


class Trial:
    """The worker is on the first node. Producers are there and on the second."""

    def __init__(self, library, cluster, worker):
        self.library, self.cluster, self.worker = library, cluster, worker
        self.near, self.far = (library(cluster.network.host(it)) for it in (1, 2))
        self.sent = 0

    def send(self, producer, count):
        for _ in range(count):
            producer.enqueue(self.sent)
            self.sent += 1

    def settle(self, what):
        def is_done():
            assert self.worker.poll() is None, f"the worker has ended {what}"
            return set(range(self.sent)) <= set(map(int, DONE.read_text().split()))

        eventually(is_done, f"all {self.sent} jobs {what}")
        near = self.cluster.network.host(1)
        eventually(lambda: self.library.is_idle(near), f"an idle worker {what}")
        print(f"all {self.sent} jobs are done {what}", flush=True)

    def lead(self, node):
        self.cluster.wait_until_healthy()
        self.cluster.make_master(node)

    def freeze(self):
        node = PROCESSES["m1"]
        node.send_signal(signal.SIGSTOP)
        os.waitpid(node.pid, os.WUNTRACED)
        return node

    def pause(self, seconds):
        def stand_still():
            node = self.freeze()
            time.sleep(seconds)
            node.send_signal(signal.SIGCONT)

        pausing = threading.Thread(target=stand_still)
        self.send(self.far, 20)
        pausing.start()
        self.send(self.far, 20)
        while pausing.is_alive():
            self.send(self.near, 1)
        self.send(self.near, 20)

    def die(self):
        self.freeze()
        self.send(self.far, 20)
        crash("m1")
        self.cluster.start(1)


def main(name):
    library = {"celery": Celery, "arq": Arq}[name.removeprefix("faults-")]
    if sys.argv[2:]:
        return library(sys.argv[2]).work()
    DONE.touch()
    cluster = Nodes(network := Loopback(), SETTINGS)
    with supervised():
        cluster.start_all()
        worker = subprocess.Popen([sys.executable, __file__, name, network.host(1)])
        threading.Thread(target=write_other_keys, args=[network.host(3)], daemon=True).start()
        trial = Trial(library, cluster, worker)
        trial.send(trial.near, 1)
        trial.settle("at first")
        for master, role in ((3, "a follower"), (1, "the master")):
            trial.lead(master)
            trial.pause(1.5)
            trial.settle(f"after a pause of {role}")
        for master, role in ((3, "a follower"), (1, "the master")):
            trial.lead(master)
            trial.die()
            trial.settle(f"after the death of {role}")
        print(f"result: {trial.sent} jobs, none lost")


if __name__ == "__main__":
    main(sys.argv[1])
