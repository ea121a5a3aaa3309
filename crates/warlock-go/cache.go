package warlock

import (
	"sync"
	"time"
)

// A cache keeps the last good result of a function that may hang, such as a look-up of a name or a
// read of a file. The function runs in the background, once at a time.
type cache[T any] struct {
	load func(previous T) (T, error)

	mutex     sync.Mutex
	value     T
	err       error
	began     time.Time
	isLoading bool
	loaded    chan struct{}
}

// refresh starts a load, unless one runs or the last one began less than maxAge ago. The results
// are a channel that closes at the end of the latest load, and the time of its start.
func (c *cache[T]) refresh(maxAge time.Duration) (<-chan struct{}, time.Time) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if !c.isLoading && time.Since(c.began) >= maxAge {
		c.isLoading, c.began, c.loaded = true, time.Now(), make(chan struct{})
		go c.run(c.value)
	}
	return c.loaded, c.began
}

func (c *cache[T]) run(previous T) {
	value, err := c.load(previous)
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if c.err, c.isLoading = err, false; err == nil {
		c.value = value
	}
	close(c.loaded)
}

// get returns the last good value, and the error of the last load.
func (c *cache[T]) get() (T, error) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	return c.value, c.err
}
