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
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"time"

	"warlock.example/warlock"
)

type actor struct {
	Addresses, Credentials, Name string
	Discover                     *bool
	Shared, Reads                bool
	Permits                      *int
	TTL, Timeout                 float64
	MaxHold                      float64 `json:"max_hold"`

	client  *warlock.Client
	options []warlock.LockOption
	lock    *warlock.Lock
	waiter  chan func() (*warlock.Lock, error)

	mutex  sync.Mutex
	events []string
}

func (a *actor) record(event warlock.Event) {
	a.mutex.Lock()
	defer a.mutex.Unlock()
	a.events = append(a.events, fmt.Sprintf("%s %d %d %d",
		event.Kind, event.Token, event.Waited.Milliseconds(), event.Held.Milliseconds()))
}

func seconds(count float64) time.Duration { return time.Duration(count * float64(time.Second)) }

func (a *actor) connect(ctx context.Context, credentials string) (*warlock.Client, error) {
	options := []warlock.Option{
		warlock.WithCredentials(credentials), warlock.WithTTL(seconds(a.TTL)),
		warlock.WithTimeout(seconds(a.Timeout)), warlock.WithHook(a.record),
	}
	if a.Discover != nil {
		options = append(options, warlock.WithDiscovery(*a.Discover))
	}
	return warlock.Connect(ctx, strings.Split(a.Addresses, ","), options...)
}

func (a *actor) act(ctx context.Context, line string) (_ any, err error) {
	switch action, argument, _ := strings.Cut(line, " "); action {
	case "request":
		options := append([]warlock.LockOption{}, a.options...)
		if wait, err := strconv.ParseFloat(argument, 64); err == nil {
			options = append(options, warlock.Wait(seconds(wait)))
		}
		client, waiter := a.client, make(chan func() (*warlock.Lock, error), 1)
		a.waiter = waiter
		go func() {
			lock, err := client.Lock(ctx, a.Name, options...)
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
	case "why":
		<-a.lock.Context().Done()
		return a.lock.Err().Error(), nil
	case "burst":
		return a.burst(ctx, argument)
	case "section":
		return "ok", a.section(ctx, argument)
	case "once":
		return a.once(ctx, argument)
	case "events":
		a.mutex.Lock()
		defer a.mutex.Unlock()
		return strings.Join(a.events, ";"), nil
	case "login":
		return "ok", a.login(ctx, argument)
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
		a.client, err = a.connect(ctx, a.Credentials)
		return "ok", err
	case "fail":
		if err := a.client.WithLock(ctx, a.Name, func(_ context.Context, it *warlock.Lock) error {
			a.lock = it
			return os.ErrInvalid
		}); err != os.ErrInvalid {
			return "no failure", err
		}
	case "goroutines":
		return runtime.NumGoroutine(), nil
	case "block", "idle", "hog":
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
	}, a.options...)
	return count + 1, err
}

func (a *actor) once(ctx context.Context, argument string) (string, error) {
	number, path, _ := strings.Cut(argument, " ")
	period, err := strconv.ParseFloat(number, 64)
	if err != nil {
		return "", err
	}
	work := func(_ context.Context, it *warlock.Section) error {
		for ; ; time.Sleep(20 * time.Millisecond) {
			switch word, _ := os.ReadFile(path); string(word) {
			case "succeed":
				return nil
			case "count":
				return it.Write("INCR", a.Name)
			case "fail":
				return os.ErrInvalid
			case "miswrite":
				it.Write("INCR", a.Name) // A refusal would fail the section.
				return it.Write("INCR", a.Name, "surplus")
			}
		}
	}
	hasRun, err := a.client.Once(ctx, a.Name, seconds(period), work, a.options...)
	if err == os.ErrInvalid {
		return "failed", nil
	} else if hasRun {
		return "ran", err
	}
	return "skipped", err
}

func (a *actor) burst(ctx context.Context, argument string) (successes int, err error) {
	count, err := strconv.Atoi(argument)
	results := make(chan error)
	for index := 0; index < count; index++ {
		go func() {
			_, err := a.lock.Do(ctx, "INCR", a.Name)
			results <- err
		}()
	}
	for ; count > 0; count-- {
		if <-results == nil {
			successes++
		}
	}
	return successes, err
}

func (a *actor) section(ctx context.Context, steps string) error {
	return a.client.WithSection(ctx, a.Name, func(ctx context.Context, it *warlock.Section) error {
		for _, step := range strings.Split(steps, ";") {
			if err := runStep(ctx, it, strings.Split(step, " ")); err != nil {
				return err
			}
		}
		return nil
	}, a.options...)
}

func runStep(ctx context.Context, section *warlock.Section, step []string) error {
	var arguments []any
	for _, text := range step[2:] {
		if number, err := strconv.ParseFloat(text[1:], 64); text[0] == '#' && err == nil {
			arguments = append(arguments, number)
		} else {
			arguments = append(arguments, text)
		}
	}
	if step[0] == "write" {
		return section.Write(step[1], arguments...)
	}
	_, err := section.Read(ctx, step[1], arguments...)
	return err
}

func (a *actor) login(ctx context.Context, credentials string) error {
	client, err := a.connect(ctx, credentials)
	if err != nil {
		return err
	}
	defer client.Close()
	return client.WithLock(ctx, a.Name, func(context.Context, *warlock.Lock) error { return nil })
}

var failedWrite = regexp.MustCompile(`write (\d+)`)

func describe(err error) string {
	switch write := failedWrite.FindStringSubmatch(err.Error()); {
	case errors.Is(err, warlock.ErrLost), errors.Is(err, warlock.ErrClosed):
		return "lost"
	case errors.Is(err, warlock.ErrAborted) && write != nil:
		return "aborted " + write[1]
	case errors.Is(err, warlock.ErrDenied):
		return "denied"
	case errors.Is(err, warlock.ErrUnknown):
		return "unknown"
	case errors.Is(err, warlock.ErrBusy):
		return "busy"
	case errors.Is(err, warlock.ErrUnavailable):
		return "unavailable"
	case errors.Is(err, warlock.ErrInvalid):
		return "invalid " + err.Error()
	}
	return err.Error()
}

func main() {
	ctx, a := context.Background(), &actor{}
	err := json.Unmarshal([]byte(os.Args[1]), a)
	if err != nil {
		log.Fatal(err)
	}
	if a.MaxHold > 0 {
		a.options = append(a.options, warlock.MaxHold(seconds(a.MaxHold)))
	}
	if a.Shared {
		a.options = append(a.options, warlock.Shared())
	}
	if a.Reads {
		a.options = append(a.options, warlock.Reads(a.Name))
	}
	if a.Permits != nil {
		a.options = append(a.options, warlock.Permits(*a.Permits))
	}
	if a.client, err = a.connect(ctx, a.Credentials); err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		answer, err := a.act(ctx, lines.Text())
		if err != nil {
			answer = describe(err)
		}
		fmt.Println(answer)
	}
	a.client.Close()
}
