package warlock

import (
	"context"
	"errors"
	"log"
	"os"
	"strings"
	"testing"
	"time"
)

// detached keeps only the values of a context, like context.WithoutCancel of Go 1.21.
type detached struct{ context.Context }

func (detached) Done() <-chan struct{} { return nil }
func (detached) Err() error            { return nil }

type logLines chan string

func (l logLines) Write(line []byte) (int, error) {
	l <- string(line)
	return len(line), nil
}

func TestANestedCallFailsAndADetachedOneWaits(t *testing.T) {
	client, name := start(t)
	later := make(chan error)
	expect(t, client.WithLock(background, name, func(ctx context.Context, _ *Lock) error {
		err := second(client.Lock(ctx, name+"free", Also(name)))
		expect(t, err, ErrNested)
		equal(t, strings.Contains(err.Error(), name+`"`) && !errors.Is(err, ErrBusy), true)
		expect(t, second(client.Lock(ctx, name, Wait(time.Hour))), ErrNested, ErrBusy)
		expect(t, second(client.Lock(ctx, name, Shared(), Reentrant())), ErrNested)
		expect(t, second(client.TryLock(ctx, name)), ErrBusy)
		go func() { later <- second(client.Lock(detached{ctx}, name)) }()
		eventually(t, func() bool { return waiters(client, name) == 1 })
		return client.WithLock(ctx, name+"other", func(ctx context.Context, _ *Lock) error {
			expect(t, second(client.Lock(ctx, name)), ErrNested)
			return nil
		})
	}), nil)
	expect(t, <-later, nil)
	for key, mode := range map[string]LockOption{name + "s": Shared(), name + "p": Permits(2)} {
		must(client.Lock(must(client.Lock(background, key, mode)).Context(), key, mode))
	}
}

func TestALongWaitForALockOfTheSameClientIsLogged(t *testing.T) {
	client, name := start(t)
	client.ownWaitMax = 0
	lines, waiter := make(logLines, 16), make(chan error)
	log.SetOutput(lines)
	defer log.SetOutput(os.Stderr)
	holder := must(client.Lock(background, name))
	go func() { waiter <- second(client.Lock(background, name+"free", Also(name))) }()
	for !strings.Contains(<-lines, `waits for its own lock "`+name+`"`) {
	}
	expect(t, holder.Release(), nil)
	expect(t, <-waiter, nil)
}

func TestReentrantEntriesShareAGrantThatEndsWithTheLast(t *testing.T) {
	client, name := start(t)
	outer := must(client.Lock(background, name, Reentrant()))
	ctx := outer.Context()
	expect(t, client.WithLock(ctx, name, func(_ context.Context, inner *Lock) error {
		equal(t, inner.Token(), outer.Token())
		return os.ErrExist
	}, Reentrant()), os.ErrExist)
	expect(t, second(client.Lock(ctx, name, Reentrant(), MaxHold(time.Hour))), ErrInvalid)
	expect(t, second(client.TryLock(background, name, Reentrant())), ErrBusy)

	inner := must(client.Lock(ctx, name, Reentrant()))
	expect(t, outer.Release(), nil)
	expect(t, outer.Release(), nil)
	expect(t, second(outer.Do(background, "INCR", name)), ErrLost)
	must(inner.Do(inner.Context(), "INCR", name))
	expect(t, inner.Release(), nil)

	expect(t, client.WithSection(background, name, func(ctx context.Context, s *Section) error {
		inner = must(client.Lock(ctx, name, Reentrant()))
		return s.Write("INCR", name)
	}), nil)
	expect(t, inner.Release(), ErrLost)

	outer = must(client.TryLock(background, name))
	inner = must(client.Lock(outer.Context(), name, Reentrant()))
	query(client, "LOCK.FORCE", name, "a test")
	<-inner.Context().Done()
	expect(t, second(client.Lock(outer.Context(), name, Reentrant())), ErrLost)
	expect(t, inner.Release(), ErrLost)
	expect(t, outer.Release(), ErrLost)
}
