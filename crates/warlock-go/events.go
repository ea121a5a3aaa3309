package warlock

import (
	"context"
	"log"
	"sync"
	"time"
)

// EventKind tells what has happened to a lock.
type EventKind string

// The kinds of events. Each grant is followed by one release or one loss.
const (
	Granted  EventKind = "granted"
	Released EventKind = "released"
	Lost     EventKind = "lost"
)

// Event is a grant, or its end.
type Event struct {
	Kind EventKind
	// Name is the name of the lock; the first, if it has several.
	Name  string
	Token int64
	// Waited is the time from the request to the grant, and Held is the time since the grant.
	Waited, Held time.Duration
	// Cause is the error of a loss, and otherwise nil.
	Cause error
}

// WithHook reports each grant, release and loss of the client. One goroutine calls the hook, in the
// order of the events, so a slow hook delays only later events. A panic is logged.
func WithHook(hook func(Event)) Option { return func(s *settings) { s.hook = hook } }

// A reporter queues events for the hook. Its goroutine runs while there are any.
type reporter struct {
	hook func(Event)

	mutex   sync.Mutex
	queue   []Event
	drained chan struct{} // Nil while no goroutine runs.
}

func (r *reporter) add(event Event) {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	if r.queue = append(r.queue, event); r.drained == nil {
		r.drained = make(chan struct{})
		go r.deliver()
	}
}

func (r *reporter) deliver() {
	isDrained := false
	defer func() {
		if !isDrained {
			log.Printf("warlock: the hook has failed: %v", recover())
			go r.deliver()
		}
	}()
	for event, ok := r.next(); ok; event, ok = r.next() {
		r.hook(event)
	}
	isDrained = true
}

func (r *reporter) next() (event Event, ok bool) {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	if len(r.queue) == 0 {
		close(r.drained)
		r.queue, r.drained = nil, nil
		return Event{}, false
	}
	event, r.queue = r.queue[0], r.queue[1:]
	return event, true
}

// flush waits until the hook has got all events, or the time is up.
func (r *reporter) flush(timeout time.Duration) {
	r.mutex.Lock()
	drained := r.drained
	r.mutex.Unlock()
	if drained != nil {
		pause(context.Background(), timeout, drained)
	}
}

func (h *hold) reportGrantLocked() {
	if reporter := &h.session.client.reporter; reporter.hook != nil {
		h.isReported = true
		reporter.add(Event{Granted, h.name(), h.token, h.taken - h.began, 0, nil})
	}
}

// reportEnd reports a loss, or without a cause a release. Only the first call counts.
func (h *hold) reportEnd(cause error) {
	if h.session.client.reporter.hook != nil {
		h.session.mutex.Lock()
		defer h.session.mutex.Unlock()
		h.reportEndLocked(cause)
	}
}

func (h *hold) reportEndLocked(cause error) {
	if h.isReported {
		event := Event{Released, h.name(), h.token, h.taken - h.began, now() - h.taken, cause}
		if h.isReported = false; cause != nil {
			event.Kind = Lost
		}
		h.session.client.reporter.add(event)
	}
}
