package warlock

// The tests in this file need a cluster at WARLOCK_ADDRESS. `scripts/python.sh --test` starts one,
// and also runs the faults that all clients must survive.

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"
)

const (
	testTimeout = time.Minute
	goroutines  = 64
)

var background = context.Background()

// start returns a client whose locks outlast any stall, and a name that only this test uses.
func start(t *testing.T, options ...Option) (*Client, string) {
	address := os.Getenv("WARLOCK_ADDRESS")
	if address == "" {
		t.Skip("WARLOCK_ADDRESS is not set")
	}
	client := must(Connect(background, []string{address},
		append(options, WithTTL(3*testTimeout), WithTimeout(testTimeout))...))
	t.Cleanup(func() { client.Close() })
	// A stall neither repeats a command nor cuts the clean-up of a wait short.
	client.cluster.silence, client.answerTimeout = testTimeout, testTimeout
	return client, fmt.Sprint(t.Name(), time.Now().UnixNano())
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func second[T any](_ T, err error) error { return err }

func expect(t *testing.T, err error, kinds ...error) {
	t.Helper()
	for _, kind := range kinds {
		if !errors.Is(err, kind) {
			t.Fatalf("expected %v, and got %v", kind, err)
		}
	}
}

func equal(t *testing.T, found, expected any) {
	t.Helper()
	if found != expected {
		t.Fatalf("expected %v, and got %v", expected, found)
	}
}

func eventually(t *testing.T, probe func() bool) {
	t.Helper()
	for began := time.Now(); !probe(); pause(background, 10*time.Millisecond, nil) {
		if time.Since(began) > testTimeout {
			t.Fatal("gave up waiting")
		}
	}
}

func query(client *Client, arguments ...string) any {
	return must(client.cluster.query(background, arguments...))
}

func awaitStream(client *Client) {
	must(client.Session(background)).awaitRenewal(background, 0, testTimeout)
}

func waiters(client *Client, name string) int {
	return len(list(field(query(client, "LOCK.INFO", name), "waiters")))
}

func TestAWaitThatEndsNamesTheHolderAndLeavesTheQueue(t *testing.T) {
	client, name := start(t)
	holder := must(client.Lock(background, name))
	prefix := fmt.Sprintf("%.64s:%d#", must(os.Hostname()), os.Getpid())
	equal(t, strings.HasPrefix(holder.Owner(), prefix), true)

	_, err := client.Lock(background, name+"free", Also(name), Wait(50*time.Millisecond))
	var busy *BusyError
	equal(t, errors.As(err, &busy), true)
	equal(t, busy.Name+busy.Owner, name+holder.Owner())
	equal(t, strings.Contains(err.Error(), holder.Owner()+`" has held it for`), true)
	eventually(t, func() bool {
		return errors.As(second(client.TryLock(background, name)), &busy) && busy.HeldFor > 0
	})
	equal(t, waiters(client, name), 0)

	ctx, cancel := context.WithCancel(background)
	result := make(chan error)
	go func() { result <- second(client.Lock(ctx, name)) }()
	eventually(t, func() bool { return waiters(client, name) == 1 })
	cancel()
	equal(t, <-result, context.Canceled)
	equal(t, second(client.Lock(ctx, name+"free")), context.Canceled)
	equal(t, second(holder.Do(ctx, "GET", name)), context.Canceled)

	ctx, cancel = context.WithTimeout(background, 500*time.Millisecond)
	defer cancel()
	expect(t, second(client.Lock(ctx, name)), context.DeadlineExceeded)
	eventually(t, func() bool { return waiters(client, name) == 0 })

	expect(t, holder.Release(), nil)
	expect(t, holder.Release(), nil)
	next := must(client.TryLock(background, name))
	equal(t, next.Owner() != holder.Owner() && next.Token() > holder.Token(), true)
}

func TestManyCancelledWaitersLeaveNothing(t *testing.T) {
	client, name := start(t)
	awaitStream(client)
	holder, results := must(client.Lock(background, name)), make(chan error)
	const count = 300
	ctx, cancel := context.WithCancel(background)
	for index := 0; index < count; index++ {
		go func() { results <- second(client.Lock(ctx, name)) }()
	}
	eventually(t, func() bool { return waiters(client, name) == count })
	cancel()
	for index := 0; index < count; index++ {
		equal(t, <-results, context.Canceled)
	}
	equal(t, waiters(client, name), 0)
	expect(t, holder.Release(), nil)
	holder.session.mutex.Lock()
	defer holder.session.mutex.Unlock()
	equal(t, len(holder.session.requests)+len(holder.session.contenders), 0)
}

func TestASecondContenderQueuesOnTheStreamAndOutlastsIt(t *testing.T) {
	client, name := start(t)
	awaitStream(client)
	holder, result := must(client.Lock(background, name)), make(chan *Lock)
	go func() { result <- must(client.Lock(background, name)) }()
	eventually(t, func() bool { return waiters(client, name) == 1 })
	s := holder.session
	s.mutex.Lock()
	stream, route := s.stream, s.requests[strings.TrimSuffix(holder.Owner(), "1")+"2"].route
	s.mutex.Unlock()
	equal(t, holder.route == nil && route != nil && route == stream, true)

	stream.close(errHungUp)
	go func() { result <- must(client.Lock(background, name)) }()
	expect(t, holder.Release(), nil)
	expect(t, (<-result).Release(), nil)
	expect(t, (<-result).Release(), nil)
}

func TestCancellationsMixUpNoRepliesOnTheSharedConnection(t *testing.T) {
	client, name := start(t)
	var group sync.WaitGroup
	for index := 0; index < 3; index++ {
		// The largest value does not fit into one read.
		value := strings.Repeat(name, 1<<(6*index))
		group.Add(1)
		go func() {
			defer group.Done()
			for round := 0; round < 200; round++ {
				ctx, cancel := context.WithCancel(background)
				time.AfterFunc(time.Duration(round)*20*time.Microsecond, cancel)
				reply, err := client.cluster.query(ctx, "ECHO", value)
				if err != context.Canceled && reply != value {
					t.Errorf("the reply belongs to another request, or failed: %v", err)
				}
			}
		}()
	}
	group.Wait()
}

func TestAHolderIsCheckedAfterTheSessionHasRested(t *testing.T) {
	client, name := start(t)
	first := must(client.Lock(background, name))
	expect(t, first.Release(), nil)
	isResting := func() bool {
		first.session.mutex.Lock()
		defer first.session.mutex.Unlock()
		return first.session.isResting
	}
	eventually(t, isResting)
	lock := must(client.Lock(background, name))
	equal(t, lock.session == first.session && isResting(), false)
	expect(t, lock.Release(), nil)
}

func TestReadersAndPermitsAdmitSeveralHolders(t *testing.T) {
	client, name := start(t)
	for index := 0; index < 2; index++ {
		must(client.TryLock(background, name+"read", Shared()))
		must(client.TryLock(background, name, Permits(2)))
	}
	expect(t, second(client.TryLock(background, name+"read")), ErrBusy)
	expect(t, second(client.TryLock(background, name, Permits(2))), ErrBusy)
	for _, limit := range []time.Duration{limitMax, forever - 1} {
		expect(t, must(client.Lock(background, name+"long", Wait(limit), MaxHold(limit))).Release(), nil)
	}
	for _, options := range [][]LockOption{
		{Permits(0)}, {Permits(2), Shared()}, {MaxHold(0)}, {Also("")}, {Candidate("a b")},
	} {
		expect(t, second(client.TryLock(background, name, options...)), ErrInvalid)
	}
}

func TestTheContextOfWorkEndsWithTheLock(t *testing.T) {
	client, name := start(t)
	awaitStream(client)
	err := client.WithLock(background, name, func(ctx context.Context, _ *Lock) error {
		query(client, "LOCK.FORCE", name, "a test")
		<-ctx.Done()
		return ctx.Err()
	})
	expect(t, err, ErrLost, context.Canceled)
	equal(t, strings.Contains(err.Error(), `forced by "default": a test`), true)

	var inner context.Context
	defer func() {
		equal(t, recover(), "a test")
		expect(t, inner.Err(), context.Canceled)
		must(client.Lock(background, name, Wait(testTimeout)))
	}()
	client.WithLock(background, name, func(ctx context.Context, _ *Lock) error {
		inner = ctx
		panic("a test")
	})
}

func TestASectionTellsWhatItHasWritten(t *testing.T) {
	client, name := start(t)
	incrementAnd := func(then func(*Section) error) error {
		return client.WithSection(background, name, func(_ context.Context, s *Section) error {
			expect(t, s.Write("INCRBY", name, 1), nil)
			return then(s)
		})
	}
	expect(t, incrementAnd(func(*Section) error { return os.ErrExist }), os.ErrExist)
	expect(t, incrementAnd(func(s *Section) error { s.Write("SET", s); return nil }), ErrInvalid)
	expect(t, incrementAnd(func(*Section) error {
		query(client, "LOCK.FORCE", name, "a test")
		return nil
	}), ErrLost)
	err := incrementAnd(func(s *Section) error { return s.Write("SET", name) })
	equal(t, errors.As(err, new(ServerError)) && errors.Is(err, ErrAborted), true)
	equal(t, query(client, "GET", name), nil)

	expect(t, incrementAnd(func(s *Section) error {
		expect(t, second(s.Read(background, "GET", name)), ErrInvalid)
		expect(t, second(s.Read(background, "DBSIZE")), ErrInvalid)
		expect(t, second(s.Read(background, "DEL", "other")), ErrInvalid)
		// This is an argument of the write, but not its key.
		must(s.Read(background, "GET", 1))
		return s.Write("LPOP", name)
	}), ErrAborted)
	equal(t, query(client, "GET", name), nil)
	expect(t, incrementAnd(func(*Section) error { return nil }), nil)
	equal(t, query(client, "GET", name), "1")
}

func TestASectionLosesNoUpdate(t *testing.T) {
	client, name := start(t)
	copyTo := func(key string, option LockOption) error {
		return client.WithSection(background, name, func(ctx context.Context, s *Section) error {
			must(s.Read(ctx, "GET", name))
			s.Write("SET", key, 1) // A refusal that the program ignores still fails the section.
			return nil
		}, option)
	}
	expect(t, copyTo(name+"other", Shared()), ErrInvalid)
	expect(t, copyTo(name, Permits(2)), ErrAborted)
	equal(t, query(client, "EXISTS", name, name+"other"), int64(0))
	expect(t, copyTo(name+"other", Permits(2)), nil)
	expect(t, copyTo(name, Permits(1)), nil)
	equal(t, query(client, "EXISTS", name, name+"other"), int64(2))
}

func TestAValueOfTheGrantServesOneReadUnlessItMayHaveChanged(t *testing.T) {
	client, name := start(t)
	get := func(lock *Lock) string { return must(lock.Do(background, "get", name)).String() }
	for _, step := range []struct {
		before func(*Lock)
		first  string
	}{
		{func(*Lock) {}, "granted"},
		{func(lock *Lock) { must(lock.Do(background, "INCR", name+"other")) }, "later"},
		{func(lock *Lock) {
			serial, _, _ := lock.session.serials.begin()
			lock.session.serials.finish(serial, true)
		}, "later"},
		{func(*Lock) {}, "granted"},
	} {
		query(client, "SET", name, "granted")
		lock := must(client.Lock(background, name, Reads(name), Also(name+"also")))
		query(client, "SET", name, "later") // This write ignores the lock, and shows each round trip.
		step.before(lock)
		equal(t, get(lock)+" "+get(lock), step.first+" later")
		expect(t, lock.Release(), nil)
	}
	forced := must(client.Lock(background, name, Reads(name)))
	query(client, "LOCK.FORCE", name, "a test")
	<-forced.Context().Done()
	expect(t, second(forced.Do(background, "GET", name)), ErrLost)
	expect(t, second(client.Lock(background, name, Reads(make([]string, 17)...))), ErrInvalid)
}

func TestTheValuesOfAGrantMayFollowASnapshot(t *testing.T) {
	h := &hold{}
	h.noteGrantLocked(7, 1, nil)
	h.noteGrantLocked(6, 1, []any{"key", "old"})
	h.noteGrantLocked(7, 1, []any{"key", "value"})
	equal(t, h.values["key"], "value")
}

func TestAPlainCommandNeedsNoLockAndNeverBlocks(t *testing.T) {
	client, name := start(t)
	equal(t, must(client.Do(background, "RPUSH", name, "a", 2)).String(), "2")
	equal(t, must(client.Do(background, "LRANGE", name, 0, -1)).String(), "[a 2]")
	equal(t, must(client.Do(background, "BLPOP", name, 0)).List()[1].String(), "a")
	equal(t, must(client.Do(background, "BLPOP", name+"none", 0)).IsNil(), true)
	reply := must(client.Do(background, "xread", "block", 0, "STREAMS", name+"none", "$"))
	equal(t, reply.IsNil(), true)
	for _, wrong := range []string{"GET", "INCR", "SUBSCRIBE"} {
		equal(t, errors.As(second(client.Do(background, wrong, name)), new(ServerError)), true)
	}
	query(client, "SESSION.CLOSE", client.currentSession().id)
	equal(t, must(client.Do(background, "RPUSH", name, "b")).String(), "2")
	client.Close()
	expect(t, second(client.Do(background, "LLEN", name)), ErrClosed)
}

func TestAJobSucceedsOnlyByItsCommit(t *testing.T) {
	client, name := start(t)
	nothing := func(context.Context, *Section) error { return nil }
	for _, option := range []LockOption{Shared(), Permits(1), Also("other"), Reentrant()} {
		expect(t, second(client.Once(background, name, time.Hour, nothing, option)), ErrInvalid)
	}
	expect(t, second(client.Once(background, name, time.Microsecond, nothing)), ErrInvalid)
	ctx, cancel := context.WithCancel(background)
	expect(t, second(client.Once(ctx, name, time.Hour, func(context.Context, *Section) error {
		cancel()
		return nil
	})), context.Canceled)

	waiter := make(chan bool)
	equal(t, must(client.Once(background, name, time.Hour, func(context.Context, *Section) error {
		limit := Wait(50 * time.Millisecond)
		expect(t, second(client.Once(background, name, time.Hour, nothing, limit)), ErrBusy)
		go func() { waiter <- must(client.Once(background, name, time.Hour, nothing)) }()
		eventually(t, func() bool { return waiters(client, name) == 1 })
		return nil
	})), true)
	equal(t, <-waiter, false)
	equal(t, must(client.Once(background, name, time.Hour, nothing, Wait(0))), false)
}

func TestAHookThatBlocksOrPanicsHarmsNoLock(t *testing.T) {
	events := make(chan Event)
	client, name := start(t, WithHook(func(event Event) {
		events <- event
		panic("a test")
	}))
	expect(t, client.WithLock(background, name, func(ctx context.Context, _ *Lock) error {
		expect(t, must(client.Lock(ctx, name, Reentrant())).Release(), nil)
		return os.ErrExist
	}), os.ErrExist)
	expect(t, client.WithSection(background, name, func(_ context.Context, s *Section) error {
		expect(t, s.Write("INCR", name), nil)
		query(client, "LOCK.FORCE", name, "a test")
		return nil
	}), ErrLost)
	expect(t, must(client.Lock(background, name)).Release(), nil)
	for _, kind := range []EventKind{Granted, Released, Granted, Lost, Granted, Released} {
		event := <-events
		equal(t, string(event.Kind)+event.Name, string(kind)+name)
		equal(t, event.Cause != nil && strings.Contains(event.Cause.Error(), "a test"), kind == Lost)
	}
}

func TestRepliesKeepTheFormOfRESP2(t *testing.T) {
	client, name := start(t)
	lock := must(client.Lock(background, name))
	must(lock.Do(background, "ZADD", name, 1.5, "a", 2, "b"))
	equal(t, must(lock.Do(background, "ZRANGE", name, 0, 0, "WITHSCORES")).String(), "[a 1.5]")
	equal(t, must(lock.Do(background, "ZPOPMAX", name, 1)).String(), "[b 2]")
}

func TestABurstOfCallsIsExecutedOnceEach(t *testing.T) {
	client, name := start(t)
	lock, results := must(client.Lock(background, name)), make(chan int64)
	const count = 4 * callsMax
	for index := 0; index < count; index++ {
		go func() { results <- must(must(lock.Do(background, "INCR", name)).Int()) }()
	}
	seen := map[int64]bool{}
	for index := 0; index < count; index++ {
		seen[<-results] = true
	}
	equal(t, len(seen), count)
	equal(t, query(client, "GET", name), decimal(count))
}

func TestLargeBinaryValuesSurvive(t *testing.T) {
	client, name := start(t)
	lock, value := must(client.Lock(background, name)), strings.Repeat("\x00\xff\r\n", 1<<19)
	must(lock.Do(background, "SET", name, []byte(value)))
	values := must(lock.Do(background, "MGET", name, name+"missing")).List()
	equal(t, values[0].String() == value && values[1].IsNil(), true)
}

func TestALargeRequestHasMoreTimeBeforeItIsRepeated(t *testing.T) {
	client, name := start(t)
	client.cluster.silence = silenceMin
	large, slow := command{"EXISTS", strings.Repeat("a", 8<<20)}, command{"BLPOP", name, "1"}
	response := must(client.cluster.send(background, large, slow))
	equal(t, response.reply(), nil)
	equal(t, response.wasUnknown, false)
}

func TestAnObserverFollowsTheLeader(t *testing.T) {
	client, name := start(t)
	lock := must(client.Lock(background, name, Candidate("a#1")))
	var seen []Leader
	expect(t, client.Observe(background, name, func(leader Leader) error {
		if seen = append(seen, leader); len(seen) == 2 {
			return os.ErrClosed
		}
		return lock.Release()
	}), os.ErrClosed)
	equal(t, [2]Leader{seen[0], seen[1]}, [2]Leader{{"a#1", lock.Token()}, {}})
}

func TestGoroutinesExcludeEachOtherAndNoneIsLeft(t *testing.T) {
	other, name := start(t)
	eventually(t, func() bool { // An idle connection has a goroutine that reads.
		connection := other.cluster.current
		connection.mutex.Lock()
		defer connection.mutex.Unlock()
		return !connection.isTimed
	})
	before := runtime.NumGoroutine()
	client, _ := start(t)
	client.idleMax = 200 * time.Millisecond
	var group sync.WaitGroup
	for index := 0; index < goroutines; index++ {
		group.Add(1)
		go func() {
			defer group.Done()
			must(0, client.WithSection(background, name, func(ctx context.Context, s *Section) error {
				return s.Write("SET", name, must(must(s.Read(ctx, "GET", name)).Int())+1)
			}))
		}()
	}
	group.Wait()
	equal(t, query(other, "GET", name), decimal(goroutines))
	// The idle session ends, and only the reader of the shared connection remains.
	eventually(t, func() bool { return runtime.NumGoroutine() <= before+1 })

	session := must(client.Session(background))
	expect(t, session.Set(background, name, "here"), nil)
	equal(t, query(other, "GET", name), "here")
	client.Close()
	expect(t, session.Err(), ErrLost)
	expect(t, second(client.Lock(background, name)), ErrClosed)
	eventually(t, func() bool { return query(other, "GET", name) == nil })
	eventually(t, func() bool { return runtime.NumGoroutine() <= before })
}
