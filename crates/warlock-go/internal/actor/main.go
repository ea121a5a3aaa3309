// The actor of the Go client: see crates/warlock-python/tests/actors.py.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"runtime"
	"strings"
	"time"

	"warlock.example/warlock"
)

type actor struct {
	Addresses, Credentials, Name string
	Discover                     bool
	TTL, Timeout                 float64
	MaxHold                      float64 `json:"max_hold"`

	client  *warlock.Client
	options []warlock.LockOption
	lock    *warlock.Lock
	waiter  chan func() (*warlock.Lock, error)
}

func seconds(count float64) time.Duration { return time.Duration(count * float64(time.Second)) }

func (a *actor) connect(ctx context.Context) (err error) {
	a.client, err = warlock.Connect(ctx, strings.Split(a.Addresses, ","),
		warlock.WithCredentials(a.Credentials), warlock.WithDiscovery(a.Discover),
		warlock.WithTTL(seconds(a.TTL)), warlock.WithTimeout(seconds(a.Timeout)))
	return err
}

func (a *actor) act(ctx context.Context, line string) (any, error) {
	switch line {
	case "request":
		client, waiter := a.client, make(chan func() (*warlock.Lock, error), 1)
		a.waiter = waiter
		go func() {
			lock, err := client.Lock(ctx, a.Name, a.options...)
			waiter <- func() (*warlock.Lock, error) { return lock, err }
		}()
	case "token":
		lock, err := (<-a.waiter)()
		if err != nil {
			return nil, err
		}
		a.lock = lock
		return lock.Token(), nil
	case "held":
		return a.lock.Err() == nil || a.lock.Context().Err() == nil, nil
	case "count":
		return a.lock.Do(ctx, "INCR", a.Name)
	case "read":
		return a.lock.Do(ctx, "GET", a.Name)
	case "misuse":
		return a.lock.Do(ctx, "LOCK.CHECK", a.Name, 1)
	case "add":
		return a.add(ctx)
	case "release":
		return "ok", a.lock.Release()
	case "close":
		return "ok", a.client.Close()
	case "drop":
		a.client.Close()
		return "ok", a.connect(ctx)
	case "fail":
		if err := a.client.WithLock(ctx, a.Name, func(_ context.Context, it *warlock.Lock) error {
			a.lock = it
			return os.ErrInvalid
		}); err != os.ErrInvalid {
			return "no failure", err
		}
	case "goroutines":
		return runtime.NumGoroutine(), nil
	case "block", "idle":
	default:
		return nil, errors.New("there is no such action")
	}
	return "ok", nil
}

func (a *actor) add(ctx context.Context) (count int64, err error) {
	err = a.client.WithSection(ctx, a.Name, func(ctx context.Context, it *warlock.Section) error {
		reply, err := it.Read(ctx, "GET", a.Name)
		if err != nil {
			return err
		}
		if count, err = reply.Int(); err != nil {
			return err
		}
		return it.Write("INCR", a.Name)
	})
	return count + 1, err
}

func main() {
	ctx, a := context.Background(), &actor{}
	if err := json.Unmarshal([]byte(os.Args[1]), a); err != nil {
		log.Fatal(err)
	}
	if a.MaxHold > 0 {
		a.options = append(a.options, warlock.MaxHold(seconds(a.MaxHold)))
	}
	if err := a.connect(ctx); err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		answer, err := a.act(ctx, lines.Text())
		switch {
		case errors.Is(err, warlock.ErrLost), errors.Is(err, warlock.ErrClosed):
			answer = "lost"
		case errors.Is(err, warlock.ErrDenied):
			answer = "denied"
		case errors.Is(err, warlock.ErrUnknown):
			answer = "unknown"
		case err != nil:
			answer = err
		}
		fmt.Println(answer)
	}
	a.client.Close()
}
