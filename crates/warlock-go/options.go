package warlock

import (
	"math"
	"time"
)

const (
	namesMax     = 32
	nameBytesMax = 1024
	readsMax     = 16
	// limitMax is the longest wait or hold that is sent. Anything longer counts as no limit.
	limitMax = 365 * 24 * time.Hour
)

type lockOptions struct {
	names, reads  []string
	label         string
	isShared      bool
	isReentrant   bool
	permits       *int
	wait, maxHold time.Duration
	period        time.Duration // Above 0 for a job.
}

// LockOption is a setting of one acquisition.
type LockOption func(*lockOptions)

func (c *Client) lockOptions(name string, options []LockOption) lockOptions {
	o := lockOptions{
		names: []string{name}, label: c.cluster.dialer.clientName, wait: forever, maxHold: forever,
	}
	for _, option := range options {
		option(&o)
	}
	return o
}

// Shared takes a read lock, which excludes only other kinds of holders.
func Shared() LockOption { return func(o *lockOptions) { o.isShared = true } }

// Permits takes one permit of a semaphore that has count permits.
func Permits(count int) LockOption { return func(o *lockOptions) { o.permits = &count } }

// Also takes further names under the same token: all of them, or none.
func Also(names ...string) LockOption {
	return func(o *lockOptions) {
		for _, name := range names {
			if !contains(o.names, name) {
				o.names = append(o.names, name)
			}
		}
	}
}

// Reads requests the values of string keys together with the grant. The first GET of each then
// needs no round trip.
func Reads(keys ...string) LockOption {
	return func(o *lockOptions) { o.reads = append(o.reads, keys...) }
}

// Wait limits the wait for the lock, including connecting and outages, but not the work under it.
// With 0, there is one try. A shorter wait than a second still has a second to reach a node.
func Wait(limit time.Duration) LockOption {
	return func(o *lockOptions) { o.wait = longer(0, limitOf(limit)) }
}

// MaxHold makes the lock count as lost once limit has passed since its grant. A tenth of the TTL
// later, the cluster frees it.
func MaxHold(limit time.Duration) LockOption {
	return func(o *lockOptions) { o.maxHold = limitOf(limit) }
}

func limitOf(limit time.Duration) time.Duration {
	if limit > limitMax {
		return forever
	}
	return limit
}

func (o lockOptions) check() error {
	switch {
	case len(o.names) > namesMax:
		return invalid("a lock has at most %d names, not %d", namesMax, len(o.names))
	case len(o.reads) > readsMax:
		return invalid("a lock reads at most %d keys with its grant, not %d", readsMax, len(o.reads))
	case o.permits != nil && o.isShared:
		return invalid("a lock is either shared or has permits: give only one of them")
	case o.permits != nil && (*o.permits < 1 || *o.permits > math.MaxInt32):
		return invalid("the permits must be from 1 to %d, not %d", math.MaxInt32, *o.permits)
	case o.maxHold <= 0:
		return invalid("the longest hold must be above 0, not %v", o.maxHold)
	}
	for _, name := range o.names {
		if name == "" || len(name) > nameBytesMax {
			return invalid("the name of a lock has 1 to %d bytes, not %d", nameBytesMax, len(name))
		}
	}
	return checkLabel("a candidate", o.label)
}
