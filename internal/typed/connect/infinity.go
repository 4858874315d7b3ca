package connect

import "math"

// What Debezium sends for PostgreSQL's infinity and -infinity. No finite value of PostgreSQL has these numbers.
const (
	InfiniteDate, MinusInfiniteDate     = -2147472692, -2147472691
	InfiniteMicros, MinusInfiniteMicros = 9223372036825200000, -9223372036832400000

	infiniteSnapshotDate, minusInfiniteSnapshotDate = -622191234, -625821272
)

// InfinityOfDate returns "infinity" or "-infinity" if Debezium means that by a number of days, or else "".
func InfinityOfDate(days int64) string {
	switch days {
	case InfiniteDate, infiniteSnapshotDate:
		return "infinity"
	case MinusInfiniteDate, minusInfiniteSnapshotDate:
		return "-infinity"
	}

	return ""
}

// InfinityOfTimestamp is InfinityOfDate for units of 10^-scale seconds.
func InfinityOfTimestamp(units int64, scale int) string {
	switch {
	case units == InfiniteMicros, units == math.MaxInt64, scale == 3 && units == InfiniteMicros/1000:
		return "infinity"
	case units == MinusInfiniteMicros, units == math.MinInt64, scale == 3 && units == MinusInfiniteMicros/1000:
		return "-infinity"
	}

	return ""
}
