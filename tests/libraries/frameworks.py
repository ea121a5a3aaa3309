"""Queues, caches and rate limits for Python, as they are, through different nodes."""

import os
import subprocess
import sys
from datetime import timedelta
from pathlib import Path

from common import URLS, clients, count_under, raises, run_named, together
from harness.waiting import eventually


def celery_app(url):
    from celery import Celery

    app = Celery("test", broker=f"{url}/1", backend=f"{url}/2")
    app.conf.task_acks_late = True

    @app.task(name="square")
    def square(number):
        return number * number

    @app.task(name="total")
    def total(numbers):
        return sum(numbers)

    @app.task(name="again", bind=True)
    def again(task):
        if task.request.retries == 0:
            raise task.retry(countdown=0.1)
        raise KeyError("the second try")

    return app


def test_celery_worker():
    words = ["worker", "--pool=solo", "--without-mingle", "--loglevel=ERROR"]
    celery_app(URLS[2]).worker_main(words)


def test_celery():
    from celery import chord

    app = celery_app(URLS[0])
    subprocess.Popen([sys.executable, __file__, "celery-worker", *sys.argv[2:]])
    square, total = app.tasks["square"], app.tasks["total"]
    assert (square.s(3) | square.s()).delay().get(timeout=60) == 81
    assert chord(square.s(it) for it in range(20))(total.s()).get(timeout=60) == 2470
    with raises(KeyError, "the second try"):
        app.tasks["again"].delay().get(timeout=60)
    assert app.control.ping(timeout=60, limit=1)
    broker = clients(db=1)[1]
    eventually(lambda: not broker.exists("celery", "unacked"), "all to be acknowledged")


def test_rq():
    import jobs
    from rq import Queue, Retry, Worker

    a, b, _ = clients()
    queue = Queue(connection=a)
    worker = [Path(sys.executable).with_name("rq"), "worker", "--with-scheduler", "--quiet"]
    path = {**os.environ, "PYTHONPATH": str(Path(__file__).parent)}
    running = subprocess.Popen([*worker, "--url", URLS[2]], env=path)
    squares = [queue.enqueue(jobs.square, number) for number in range(5)]
    dependent = queue.enqueue(jobs.square, 5, depends_on=squares)
    later = queue.enqueue_in(timedelta(seconds=1), jobs.square, 6)
    retried = queue.enqueue(jobs.fail_at_first, retry=Retry(max=1))
    failing = queue.enqueue(jobs.fail)
    good = [*squares, dependent, later, retried]
    eventually(lambda: all(job.is_finished for job in good) and failing.is_failed, "the jobs")
    results = [job.return_value(refresh=True) for job in good]
    assert results == [0, 1, 4, 9, 16, 25, 36, "the second try"], results
    assert queue.failed_job_registry.get_job_ids() == [failing.id]
    assert Worker.count(connection=b) == 1
    running.terminate()
    assert running.wait(60) == 0 and Worker.count(connection=b) == 0


def test_django_redis():
    import django
    from django.conf import settings

    backend = "django_redis.cache.RedisCache"
    names = ["default", "second", "third"]
    settings.configure(
        SECRET_KEY="test",
        CACHES={name: {"BACKEND": backend, "LOCATION": url} for name, url in zip(names, URLS)},
    )
    django.setup()
    from django.contrib.sessions.backends.cache import SessionStore
    from django.core.cache import caches

    a, b, c = (caches[name] for name in names)
    assert a.set("page", {"title": "home"}, 600) and b.get("page") == {"title": "home"}
    assert not c.add("page", "other") and 0 < c.ttl("page") <= 600
    assert b.persist("page") and a.ttl("page") is None
    a.set_many({"hits:1": 1, "hits:2": 2})
    assert b.incr("hits:1", 10) == 11
    assert c.get_many(["hits:1", "hits:2", "hits:3"]) == {"hits:1": 11, "hits:2": 2}
    with raises(ValueError):
        b.incr("hits:3")
    assert c.delete_pattern("hits:*") == 2 and a.keys("*") == ["page"]
    assert a.pexpire("page", 50)
    eventually(lambda: b.get("page") is None, "the page to expire")
    session = SessionStore()
    session["user"] = "ada"
    session.create()
    assert SessionStore(session.session_key)["user"] == "ada"
    count_under(lambda _: caches["third"].lock("counter", timeout=60, sleep=0.01))
    a.clear()
    assert not SessionStore().exists(session.session_key)


def test_limits():
    import limits
    from limits import storage, strategies

    limit = limits.parse("25/day")
    for name, strategy in strategies.STRATEGIES.items():
        def hit(url):
            limiter = strategy(storage.storage_from_string(url))
            return sum(limiter.hit(limit, name) for _ in range(10))

        assert (admitted := sum(together(hit))) == 25, (name, admitted)
        limiter = strategy(storage.storage_from_string(URLS[0]))
        assert limiter.get_window_stats(limit, name).remaining == 0
        limiter.clear(limit, name)
        assert limiter.hit(limit, name)
    assert storage.storage_from_string(URLS[2]).reset() >= 3 and clients()[1].dbsize() == 0


run_named(globals())
