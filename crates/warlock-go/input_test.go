package warlock

import (
	"bufio"
	"math"
	"math/big"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestRepliesHaveLimits(t *testing.T) {
	read := func(input string) error {
		return second(readReply(bufio.NewReaderSize(strings.NewReader(input), lineBytesMax), 0))
	}
	expect(t, read(strings.Repeat("*1\r\n", nestingMax)+":1\r\n"), nil)
	for _, input := range []string{
		strings.Repeat("*1\r\n", nestingMax+1) + ":1\r\n", "+" + strings.Repeat("a", lineBytesMax),
		"$" + decimal(bulkBytesMax+1) + "\r\n", "HTTP/1.1 400\r\n", "\r\n",
	} {
		expect(t, read(input), errProtocol)
	}
}

func TestADamagedFileKeepsItsLastGoodVersion(t *testing.T) {
	path := filepath.Join(t.TempDir(), "credentials")
	write := func(content string) { must(0, os.WriteFile(path, []byte(content), 0o600)) }
	write("user = app\r\npassword = old\r\n")
	credentials := must(newCredentials(&path, login{}))
	password := func() string {
		loaded, _ := credentials.latest.refresh(0)
		<-loaded
		latest, _ := credentials.latest.get()
		return latest.password
	}
	for _, content := range []string{"", "user = app", "secret", "password = x\n[ca]\n-----BEG"} {
		write(content)
		equal(t, password(), "old")
	}
	expect(t, second(newCredentials(&path, login{})), ErrInvalid)
	write("password = new")
	equal(t, password(), "new")
}

func TestAnEmptyPathOfCredentialsIsRefused(t *testing.T) {
	expect(t, second(newCredentials(new(string), login{})), ErrInvalid)
}

func TestNumbersHavePlainDigits(t *testing.T) {
	type cents int64
	for expected, number := range map[string]any{
		"2500000": 2.5e6, "3000000": float32(3e6), "0.0000001": 1e-7, "0.1": float32(0.1),
		"0": math.Copysign(0, -1), "1152921504606846976": float64(1 << 60), "-7": cents(-7),
		"1000000000000000000000": 1e21, "18446744073709551615": uint64(math.MaxUint64),
		"+Inf": math.Inf(1), "9": big.NewInt(9),
	} {
		equal(t, must(commandOf("SET", []any{number}))[1], expected)
	}
	for _, other := range []any{nil, true, time.Second, (*big.Int)(nil)} {
		expect(t, second(commandOf("SET", []any{other})), ErrInvalid)
	}
}

func TestAnUnfinishedCallHoldsBackSerialsBeyondTheWindow(t *testing.T) {
	s := serials{next: 1, lowest: 1, confirmed: 1, finished: map[int64]bool{}}
	first, _, _ := s.begin()
	for count := 1; count < serialWindow; count++ {
		serial, lowest, _ := s.begin()
		equal(t, lowest, first)
		s.finish(serial, false)
	}
	_, _, full := s.begin()
	equal(t, full != nil, true)
	s.finish(first, true)
	<-full
	equal(t, s.unsettled(), first)
	s.confirm(s.lowestSerial())
	equal(t, s.areSettled(), true)
}

func TestTheClockCountsSleepAndNeverGoesBack(t *testing.T) {
	var slept time.Duration
	measured := steadyClock{sleepSince: func(_, _ time.Duration) time.Duration { return slept }}
	equal(t, measured.at(time.Second, time.Hour), time.Second)
	slept = time.Minute
	equal(t, measured.at(time.Second, time.Hour+slept), time.Second+slept)

	guessed := steadyClock{sleepSince: sleepByDate}
	equal(t, guessed.at(time.Second, time.Hour), time.Hour)
	equal(t, guessed.at(time.Second, 0), time.Hour)
}

func TestAPasswordForLoopbackStaysThere(t *testing.T) {
	equal(t, isUsable("10.0.0.1:1", "127.0.0.1:1", login{password: "secret"}), false)
	equal(t, isUsable("10.0.0.1:1", "127.0.0.1:1", login{}), true)
	equal(t, isUsable("127.0.0.1:1", "10.0.0.1:1", login{}), false)
	equal(t, isUsable("0.0.0.0:1", "10.0.0.1:1", login{}), false)
}
