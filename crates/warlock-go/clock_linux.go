package warlock

import (
	"syscall"
	"time"
	"unsafe"
)

const clockMonotonic, clockBoottime = 1, 7

// newSleepMeter measures with CLOCK_BOOTTIME, which counts sleep and ignores the date.
func newSleepMeter() func(known, step time.Duration) time.Duration {
	before, _ := sleepSinceBoot()
	return func(known, step time.Duration) time.Duration {
		if total, ok := sleepSinceBoot(); ok {
			return total - before
		}
		return sleepByDate(known, step)
	}
}

// sleepSinceBoot takes the least of three samples, because a pause between readings adds to one.
func sleepSinceBoot() (time.Duration, bool) {
	least := forever
	for sample := 0; sample < 3; sample++ {
		monotonic, hasMonotonic := readClock(clockMonotonic)
		boot, hasBoot := readClock(clockBoottime)
		if !hasMonotonic || !hasBoot {
			return 0, false
		}
		least = shorter(least, boot-monotonic)
	}
	return least, true
}

func readClock(id uintptr) (time.Duration, bool) {
	var value syscall.Timespec
	_, _, errno := syscall.RawSyscall(
		syscall.SYS_CLOCK_GETTIME, id, uintptr(unsafe.Pointer(&value)), 0)
	return time.Duration(value.Nano()), errno == 0
}
