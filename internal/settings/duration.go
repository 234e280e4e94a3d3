package settings

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
)

var (
	isBareNumber = regexp.MustCompile(`^[+-]?(\d+\.?\d*|\.\d+)$`).MatchString
	durationTerm = regexp.MustCompile(`^(\d+\.?\d*|\.\d+)[\s\pZ]*(\pL*)[\s\pZ]*`)

	isCalendarUnit = regexp.MustCompile(`(?i)^(mo|mon|month|y|yr|year)s?$`).MatchString
	// Beside hours or seconds, M is not a month.
	hasClockUnit = regexp.MustCompile(`(?i)\d\s*[hs]`).MatchString

	errNotDuration   = errors.New("not a duration such as 1.5s or 250ms")
	errDurationRange = errors.New("out of range; a duration is at most 292 years")
)

// A durationUnit is a multiple of a unit of [time.ParseDuration].
type durationUnit struct {
	matches func(name string) bool
	base    string
	factor  time.Duration
}

func newDurationUnit(names, base string, factor time.Duration) durationUnit {
	return durationUnit{regexp.MustCompile(`(?i)^(` + names + `)$`).MatchString, base, factor}
}

var durationUnits = []durationUnit{
	newDurationUnit(`ns|(nsec|nano|nanosecond)s?`, "ns", 1),
	newDurationUnit(`[uµμ]s|(usec|micro|microsecond)s?`, "us", 1),
	newDurationUnit(`ms|(msec|milli|millisecond)s?`, "ms", 1),
	newDurationUnit(`s|(sec|second)s?`, "s", 1),
	newDurationUnit(`m|(min|minute)s?`, "m", 1),
	newDurationUnit(`h|(hr|hour)s?`, "h", 1),
	newDurationUnit(`d|days?`, "h", 24),
	newDurationUnit(`w|(wk|week)s?`, "h", 7*24),
}

// ParseDuration parses a number of seconds, or a sequence of numbers with units.
// Errors do not quote the text.
func ParseDuration(text string) (time.Duration, error) {
	text = strings.TrimSpace(trimValue(text))
	if isBareNumber(text) {
		text += "s"
	}
	text, negative := strings.CutPrefix(text, "-")
	if !negative {
		text = strings.TrimPrefix(text, "+")
	}
	total, err := sumTerms(strings.TrimSpace(text))
	if negative {
		total = -total
	}
	return total, err
}

// sumTerms adds up one or more numbers with units.
func sumTerms(text string) (total time.Duration, err error) {
	switch {
	case text == "", len(text) > MaxValue, !durationTerm.MatchString(text):
		return 0, errNotDuration
	case strings.Contains(text, ","):
		return 0, errors.New("contains a comma; write a duration such as 1.5s, 1500ms or 1h 30m")
	case strings.Contains(text, ":"):
		return 0, errors.New("a colon is ambiguous; write units, as in 1h30m or 1m30s")
	}
	mayBeMonths := !hasClockUnit(text)
	for text != "" {
		term := durationTerm.FindStringSubmatch(text)
		if term == nil {
			return 0, errNotDuration
		}
		if term[2] == "M" && mayBeMonths {
			return 0, errors.New("the unit M could mean minutes or months; write m for minutes, or use days")
		}
		d, err := parseTerm(term[1], term[2])
		if err != nil {
			return 0, err
		}
		if d > math.MaxInt64-total {
			return 0, errDurationRange
		}
		total += d
		text = text[len(term[0]):]
	}
	return total, nil
}

func parseTerm(number, unitName string) (time.Duration, error) {
	for _, unit := range durationUnits {
		if !unit.matches(unitName) {
			continue
		}
		d, err := time.ParseDuration(number + unit.base)
		if err != nil || d > math.MaxInt64/unit.factor {
			return 0, errDurationRange
		}
		return d * unit.factor, nil
	}
	switch {
	case unitName == "":
		return 0, errors.New("one of the numbers has no unit; write a duration such as 15s or 1m 5s")
	case isCalendarUnit(unitName):
		return 0, errors.New("months and years vary in length; use days, as in 30d")
	default:
		return 0, errors.New("unknown unit; use ns, us, ms, s, m, h, d or w")
	}
}

// millisecondsFrom is the smallest number without a unit that may well mean
// milliseconds, which other libraries use for these settings.
var millisecondsFrom = map[string]int{
	"ttl": 1000, "renew_interval": 1000, "restart_guard": 1000, "timeout": 1000,
	"node_timeout": 10, "retry_delay_min": 10, "retry_delay_max": 10, "margin": 10,
}

// toDuration converts the value of the setting key.
func toDuration(key string, value any) (time.Duration, error) {
	text := strings.TrimSpace(scalarText(value))
	if limit, ok := millisecondsFrom[key]; ok && isBareNumber(text) {
		if number, _ := strconv.ParseFloat(text, 64); number >= float64(limit) {
			return 0, fmt.Errorf("missing unit; %d or more could mean seconds or milliseconds, so add s or ms", limit)
		}
	}
	return ParseDuration(text)
}

// minWithUnit is the shortest duration that is taken to have a unit. In Go, a bare number compiles as
// nanoseconds, and the seconds of a day are below this limit.
const minWithUnit = 100 * time.Microsecond

// CheckUnit returns an error if d is positive, and so short that it was probably written without its unit.
func CheckUnit(d time.Duration) error {
	if d <= 0 || d >= minWithUnit {
		return nil
	}
	return missingUnit(d)
}

// CheckPeriod is like [CheckUnit], but also recognizes the larger numbers that periods and retentions have if they
// are counted in seconds or milliseconds. The rule does not suit a TTL, which is often computed.
func CheckPeriod(d time.Duration) error {
	const (
		minuteInSeconds  = 60
		dayInSeconds     = 86_400
		halfHourInMillis = 1_800_000
	)
	isRoundCount := d%minuteInSeconds == 0
	if d >= time.Millisecond { // real periods, such as time.Minute/64, are often multiples of 60 too
		isRoundCount = d%dayInSeconds == 0 || d%halfHourInMillis == 0
	}
	if d > 0 && d < time.Second && d%time.Millisecond != 0 && isRoundCount {
		return missingUnit(d)
	}
	return CheckUnit(d)
}

func missingUnit(d time.Duration) error {
	return fmt.Errorf("missing unit; %[1]d means %[1]v, so multiply it by a unit such as time.Second", d)
}
