package warlock

import (
	"sync"
	"sync/atomic"
	"time"
)

// skewMax is how far the date may move against Go's monotonic clock before sleep is measured.
const skewMax = 5 * time.Millisecond

// An instant is the time since the start of the program, including the sleep of the machine.
type instant = time.Duration

var clock = steadyClock{origin: time.Now(), sleepSince: newSleepMeter()}

// A steadyClock adds sleep to Go's monotonic clock. Sleep moves the date against that clock, so
// only such a move costs a system call.
type steadyClock struct {
	origin time.Time
	// sleepSince returns the total sleep, given the known total and the latest move of the date.
	sleepSince  func(known, step time.Duration) time.Duration
	mutex       sync.Mutex
	skew, sleep atomic.Int64
}

func now() instant {
	moment := time.Now()
	return clock.at(moment.Sub(clock.origin), moment.Round(0).Sub(clock.origin))
}

// at takes the times by which the monotonic clock and the date have advanced since the origin.
func (c *steadyClock) at(monotonic, date time.Duration) instant {
	if skew := date - monotonic; (skew - time.Duration(c.skew.Load())).Abs() > skewMax {
		c.mutex.Lock()
		known, step := time.Duration(c.sleep.Load()), skew-time.Duration(c.skew.Load())
		c.sleep.Store(int64(longer(known, c.sleepSince(known, step))))
		c.skew.Store(int64(skew))
		c.mutex.Unlock()
	}
	return monotonic + time.Duration(c.sleep.Load())
}

// sleepByDate takes each forward step of the date for sleep, which errs on the safe side.
func sleepByDate(known, step time.Duration) time.Duration { return known + step }
