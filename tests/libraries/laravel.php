<?php
// Locks, cache, limiters and queue of Laravel as they are, over predis or phpredis.

foreach (['Redis', 'Cache', 'Queue', 'Events', 'Bus', 'Container'] as $part) {
    require_once "Illuminate/$part/autoload.php";
}
require_once 'Predis/autoload.php';

use Illuminate\Cache\{RedisStore, Repository};
use Illuminate\Container\Container;
use Illuminate\Queue\RedisQueue;
use Illuminate\Redis\RedisManager;

// Debian's PHP is newer than its predis, and would say so at length.
error_reporting(E_ALL & ~E_DEPRECATED);

function expect($expected, $seen, string $what): void
{
    if ($seen !== $expected) {
        fwrite(STDERR, "$what: " . var_export($seen, true) . "\n");
        exit(1);
    }
}

function node(int $number): RedisManager
{
    global $argv;
    [$host, $port] = explode(':', $argv[2 + $number % 3]);
    $settings = ['default' => ['host' => $host, 'port' => (int) $port, 'database' => 1]];
    return new RedisManager(new Container(), substr($argv[1], strlen('laravel-')), $settings);
}

function cache(int $number): Repository
{
    return new Repository(new RedisStore(node($number), 'app'));
}

function queue(int $number): RedisQueue
{
    $queue = new RedisQueue(node($number), 'default', null, 600, 1);
    $queue->setContainer(new Container());
    return $queue;
}

$contenders = [];
foreach (range(0, 5) as $number) {
    if (($contenders[] = pcntl_fork()) === 0) {
        $cache = cache($number);
        $count = fn () => $cache->put('counted', $cache->get('counted', 0) + 1, 600);
        foreach (range(1, 5) as $_) {
            $cache->lock('counter', 60)->block(60, $count);
        }
        exit(0);
    }
}
foreach ($contenders as $pid) {
    pcntl_waitpid($pid, $status);
    expect(0, $status, 'a contender');
}
[$a, $b, $c] = array_map('cache', [0, 1, 2]);
expect(30, (int) $a->get('counted'), 'the counter');

[$lock, $rival] = [$a->lock('report', 60), $b->lock('report', 60)];
expect([true, false, false], [$lock->get(), $rival->get(), $rival->release()], 'one holder');
expect(true, $c->restoreLock('report', $lock->owner())->release(), 'release by its owner');
expect(true, $rival->get(), 'the next holder');

expect([true, false], [$a->add('page', ['home'], 600), $b->add('page', 'other', 600)], 'add');
$a->putMany(['one' => 'x', 'two' => 'y'], 600);
expect(['page' => ['home'], 'two' => 'y'], $c->many(['page', 'two']), 'many');
$a->tags(['people'])->put('ada', 'here', 600);
expect('here', $b->tags(['people'])->get('ada'), 'a tagged entry');
$b->tags(['people'])->flush();
expect(null, $c->tags(['people'])->get('ada'), 'a flushed tag');

[$yes, $no] = [fn () => true, fn () => false];
$throttle = fn ($it) => node($it)->throttle('api')->allow(3)->every(3600)->block(0);
$admitted = array_map(fn ($it) => $throttle($it)->then($yes, $no), range(0, 4));
expect([true, true, true, false, false], $admitted, 'throttle');
$funnel = fn ($it) => node($it)->funnel('export')->limit(1)->releaseAfter(600)->block(0);
expect('full', $funnel(0)->then(fn () => $funnel(1)->then($yes, fn () => 'full'), $no), 'funnel');
expect(true, $funnel(2)->then($yes, $no), 'the funnel afterwards');

[$producer, $worker] = [queue(0), queue(2)];
$producer->push('first');
$producer->later(1, 'later');
expect(2, $worker->size(), 'jobs');
$worker->pop()->release(0);
$done = [];
while (count($done) < 2) {
    if ($job = $worker->pop()) {
        $done[$job->getName()] = $job->attempts();
        $job->delete();
    }
}
ksort($done);
expect([['first' => 2, 'later' => 1], 0], [$done, $producer->size()], 'the jobs that were done');
