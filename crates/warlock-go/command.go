package warlock

import (
	"math"
	"math/big"
	"reflect"
	"strconv"
	"strings"
	"time"
)

// A command is its name and its arguments.
type command []string

func commandOf(name string, arguments []any) (command, error) {
	result := append(make(command, 0, 1+len(arguments)), name)
	for _, argument := range arguments {
		encoded, ok := encode(argument)
		if !ok {
			return nil, invalid("an argument is a string, []byte or a number, not %T", argument)
		}
		result = append(result, encoded)
	}
	return result, nil
}

// encode writes numbers in plain digits, because INCRBY refuses an exponent.
func encode(argument any) (string, bool) {
	switch value := argument.(type) {
	case string:
		return value, true
	case []byte:
		return string(value), true
	case *big.Int:
		return value.String(), value != nil
	case time.Duration:
		return "", false // No command takes nanoseconds.
	}
	switch value := reflect.ValueOf(argument); {
	case value.CanInt():
		return decimal(value.Int()), true
	case value.CanUint():
		return strconv.FormatUint(value.Uint(), 10), true
	case !value.CanFloat():
		return "", false
	case value.Float() == math.Trunc(value.Float()) && math.Abs(value.Float()) < 1<<63:
		return decimal(int64(value.Float())), true
	default:
		return strconv.FormatFloat(value.Float(), 'f', -1, value.Type().Bits()), true
	}
}

// isBlockingRead recognizes XREAD with BLOCK, which is the only read that can wait.
func (c command) isBlockingRead() bool {
	if strings.EqualFold(c[0], "XREAD") {
		for _, argument := range c {
			if strings.EqualFold(argument, "BLOCK") {
				return true
			}
		}
	}
	return false
}

// inside returns the command as the last arguments of another one.
func (c command) inside(outer ...string) command {
	return append(append(make(command, 0, len(outer)+len(c)), outer...), c...)
}

func (c command) appendTo(output []byte) []byte {
	output = append(strconv.AppendInt(append(output, '*'), int64(len(c)), 10), "\r\n"...)
	for _, argument := range c {
		output = strconv.AppendInt(append(output, '$'), int64(len(argument)), 10)
		output = append(append(append(output, "\r\n"...), argument...), "\r\n"...)
	}
	return output
}

func bytesOf(commands []command) (count int) {
	for _, command := range commands {
		for _, argument := range command {
			count += len(argument)
		}
	}
	return count
}

func decimal(number int64) string { return strconv.FormatInt(number, 10) }
