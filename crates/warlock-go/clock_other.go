//go:build !linux

package warlock

import "time"

func newSleepMeter() func(known, step time.Duration) time.Duration { return sleepByDate }
