package warlock

import (
	"context"
	"errors"
	"net"
	"sort"
	"strings"
	"sync"
	"time"
)

const (
	// headStart is how long an endpoint is tried before the next one is tried as well.
	headStart = 250 * time.Millisecond
	// An endpoint is not dialed for a while after a failure, and for longer after a rejection.
	redialDelay, rejectedDelay = 100 * time.Millisecond, time.Second
	failuresMax                = 1024
)

var errSilent = errors.New("no answer")

// A dialer finds a node that answers, and remembers why the others do not.
type dialer struct {
	clientName  string
	timeout     time.Duration // Of a first attempt.
	members     *members
	names       *names
	credentials *credentials

	mutex    sync.Mutex
	failures map[endpoint]endpointFailure
}

type endpointFailure struct {
	err error
	at  instant
}

// An attempt is the progress of one call of connect at one endpoint.
type attempt struct {
	endpoint   endpoint
	timeout    time.Duration
	notBefore  instant
	isRunning  bool
	connection *connection
	err        error
}

// connect tries all endpoints side by side until one has logged in, all nodes that are up reject
// the client, or the context ends. A node that hangs still accepts connections, so only its reply
// to HELLO counts.
func (d *dialer) connect(ctx context.Context, protocol protocol) (*connection, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	attempts, results := map[endpoint]attempt{}, make(chan attempt)
	for {
		endpoints := d.endpoints()
		if err := rejectionOf(endpoints, attempts); err != nil {
			return nil, err
		}
		delay := jitter(redialDelay)
		for _, to := range endpoints {
			if a := attempts[to]; !a.isRunning && now() >= a.notBefore && d.hasRested(to) {
				a.endpoint, a.isRunning, a.timeout = to, true, longer(a.timeout, d.timeout)
				attempts[to], delay = a, headStart
				go d.try(ctx, a, protocol, results)
				break
			}
		}
		timer := time.NewTimer(delay)
		select {
		case a := <-results:
			if attempts[a.endpoint] = a; a.connection != nil {
				timer.Stop()
				d.noteWinner(a.endpoint, attempts)
				return a.connection, nil
			}
		case <-timer.C:
		case <-ctx.Done():
		}
		if timer.Stop(); ctx.Err() != nil {
			return nil, ctx.Err()
		}
	}
}

func (d *dialer) try(ctx context.Context, a attempt, protocol protocol, results chan<- attempt) {
	if a.endpoint.address == "" {
		a.err = d.names.await(ctx, a.endpoint.node)
	} else {
		a.connection, a.err = d.open(ctx, a.endpoint, protocol, a.timeout)
	}
	if a.isRunning = false; a.err != nil && ctx.Err() == nil {
		d.noteFailure(a.endpoint, a.err)
	}
	if isRejection(a.err) {
		a.notBefore = now() + rejectedDelay
	} else if isTimeout(a.err) {
		// The node may be far away, or delay logins after wrong ones.
		a.timeout = shorter(2*a.timeout, time.Minute)
	}
	select {
	case results <- a:
	case <-ctx.Done():
		if a.connection != nil {
			a.connection.close(net.ErrClosed)
		}
	}
}

// rejectionOf returns a rejection if some endpoints reject the client, and the others are down.
func rejectionOf(endpoints []endpoint, attempts map[endpoint]attempt) (rejection error) {
	for _, to := range endpoints {
		if err := attempts[to].err; isRejection(err) {
			rejection = err
		} else if !isDown(err) {
			return nil
		}
	}
	return rejection
}

// endpoints lists all endpoints, with the most recent failure last.
func (d *dialer) endpoints() []endpoint {
	endpoints := d.names.endpoints(d.members.nodes())
	d.mutex.Lock()
	defer d.mutex.Unlock()
	sort.SliceStable(endpoints, func(a, b int) bool {
		return d.failures[endpoints[a]].at < d.failures[endpoints[b]].at
	})
	return endpoints
}

func (d *dialer) hasRested(to endpoint) bool {
	d.mutex.Lock()
	defer d.mutex.Unlock()
	failure, hasFailed := d.failures[to]
	return !hasFailed || now()-failure.at >= redialDelay
}

// noteFailure makes an endpoint the last choice.
func (d *dialer) noteFailure(to endpoint, err error) {
	d.mutex.Lock()
	defer d.mutex.Unlock()
	if d.failures == nil || len(d.failures) >= failuresMax {
		d.failures = map[endpoint]endpointFailure{}
	}
	d.failures[to] = endpointFailure{err, now()}
}

func (d *dialer) noteWinner(winner endpoint, attempts map[endpoint]attempt) {
	for _, a := range attempts {
		if a.isRunning {
			d.noteFailure(a.endpoint, errSilent)
		}
	}
	d.mutex.Lock()
	defer d.mutex.Unlock()
	// A login does not disprove CLUSTERDOWN.
	if _, isReply := d.failures[winner].err.(ServerError); !isReply {
		delete(d.failures, winner)
	}
}

// describe tells the latest failure of each endpoint.
func (d *dialer) describe() string {
	endpoints := d.names.endpoints(d.members.nodes())
	d.mutex.Lock()
	defer d.mutex.Unlock()
	var reasons []string
	for _, to := range endpoints {
		reason := errSilent.Error()
		if err := d.failures[to].err; err != nil {
			reason = detail(err)
		} else if to.address == "" {
			reason = "no answer from a name server"
		}
		if reason = to.node + ": " + reason; !contains(reasons, reason) {
			reasons = append(reasons, reason)
		}
	}
	return strings.Join(reasons, "; ")
}

func isRejection(err error) bool { return errors.Is(err, ErrRejected) }

func isTimeout(err error) bool {
	var network net.Error
	return errors.As(err, &network) && network.Timeout()
}

// isDown tells whether nothing listens at an endpoint, or its name has no address.
func isDown(err error) bool {
	var operation *net.OpError
	isAbsent := errors.As(err, &operation) && operation.Op == "dial"
	return (isAbsent || errors.As(err, new(*net.DNSError))) && !isTimeout(err)
}
