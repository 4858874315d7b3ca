package doctor

import (
	"context"
	"fmt"
	"math"

	"github.com/mqbridge/mqb/cluster/api/internal/wire"
	"github.com/mqbridge/mqb/internal/text/wording"
)

// The doctor warns if a route's writes are both this many and this small. With the defaults, one partition makes at
// most 360 tiny parts an hour, or 50 transactions a second.
const (
	manyPartsPerHour, tinyPartBytes = 10_000, 256 << 10
	manyTransactions, tinyCommit    = 200, 20
)

// checkWriteSizes names the routes that make many tiny parts or commits, on all nodes together.
func (d *Doctor) checkWriteSizes(ctx context.Context, vitals map[string]wire.Vitals) (checks []wire.Check) {
	routes := map[string]wire.WriteRates{}
	for _, node := range vitals {
		if node.Writes == nil {
			continue
		}

		for name, rates := range *node.Writes {
			routes[name] = addRates(routes[name], rates)
		}
	}

	for name, rates := range routes {
		if detail, advice := judgeWrites(rates, func() bool { return d.Catalog.CommitsInOutput(ctx, name) }); detail != "" {
			checks = append(checks, warned(checkTinyWrites, name, detail, advice))
		}
	}

	return checks
}

// judgeWrites returns "" unless the writes are many and tiny.
func judgeWrites(rates wire.WriteRates, commitsInOutput func() bool) (detail, advice string) {
	detail, advice = findTinyWrites(rates, commitsInOutput)

	// A busy partition is at its end for only a part of the time.
	if detail != "" && rates.CommitsAtEnd > rates.Commits/10 {
		advice = "let its input files grow less often, or use fewer: it writes whenever it reaches the end of one, even with roll.age or buffer"
	}

	return detail, advice
}

func findTinyWrites(rates wire.WriteRates, commitsInOutput func() bool) (detail, advice string) {
	if rates.Parts > 0 {
		perHour, size := rates.Parts*3600, rates.PartBytes/rates.Parts
		if perHour < manyPartsPerHour || size >= tinyPartBytes {
			return "", ""
		}

		return fmt.Sprintf("it writes %.0f parts an hour, of %s on average", perHour, wording.Size(int64(size))),
			"if records may arrive later, set roll: {age: 10m}; also check for a low roll.records or roll.bytes, and for too many folders"
	}

	if rates.Commits < manyTransactions || rates.Records >= tinyCommit*rates.Commits {
		return "", ""
	}

	detail = fmt.Sprintf("it commits %.0f times a second, with %s on average", rates.Commits, wording.Count(int64(math.Round(rates.Records/rates.Commits)), "record"))
	switch {
	case commitsInOutput():
		return detail, "if records may arrive later, add the middleware buffer: {max_delay_ms: 10000, max_messages: 16384} to its output"
	case rates.Commits > CommitBound:
		return detail, "raise its checkpoint_interval, for example to 10s; a crash may then repeat more records"
	}

	return "", ""
}
