package company

import (
	"errors"
	"fmt"
	"slices"
)

// Records has what a client has read from each partition, in order.
type Records map[Place][]Record

// Count counts the records of all partitions.
func (r Records) Count() (count int) {
	for _, records := range r {
		count += len(records)
	}

	return count
}

// Then returns these records, followed by later ones.
func (r Records) Then(later Records) Records {
	all := Records{}
	for _, part := range []Records{r, later} {
		for place, records := range part {
			all[place] = append(all[place], records...)
		}
	}

	return all
}

// Check fails unless each partition has exactly the committed records that were written to it, in order. Each cluster
// compacts at its own times. So a record may be missing from a compacted partition, if its key was written again later.
func (c *Company) Check(got Records) error {
	var failures []error
	count := 0
	for _, p := range c.partitions {
		count += len(got[p.Place])
		if err := p.check(got[p.Place]); err != nil {
			failures = append(failures, fmt.Errorf("%s: %w", p.Place, err))
		}
	}

	if count != got.Count() {
		return fmt.Errorf("%d records are in unknown partitions", got.Count()-count)
	}

	if len(failures) > 0 {
		return fmt.Errorf("%d of %d partitions differ, such as:\n%w", len(failures), len(c.partitions), errors.Join(failures[:min(5, len(failures))]...))
	}

	return nil
}

func (p *partition) check(got []Record) error {
	lastOfKey := map[uint32]int{}
	for number, record := range p.records {
		lastOfKey[record.Key] = number
	}

	for number, want := range p.records {
		switch {
		case len(got) > 0 && got[0].isCopyOf(want):
			got = got[1:]
		case p.isCompacted && lastOfKey[want.Key] > number:
		case len(got) == 0:
			return fmt.Errorf("it ends before record %d of %d", number, len(p.records))
		default:
			return fmt.Errorf("found record %d, %+v, in place of record %d, %+v", got[0].number(), got[0], number, want)
		}
	}

	if len(got) > 0 {
		return fmt.Errorf("after all %d records, found record %d, %+v", len(p.records), got[0].number(), got[0])
	}

	return nil
}

func (r Record) isCopyOf(original Record) bool {
	r.Offset = original.Offset
	return r == original
}

// Oddities counts the gaps and tombstones of compacted partitions, to show that a test has met them.
func (c *Company) Oddities(got Records) (gaps, tombstones int) {
	for _, p := range c.partitions {
		if !p.isCompacted {
			continue
		}

		for i, record := range got[p.Place] {
			if i > 0 && record.number() > got[p.Place][i-1].number()+1 {
				gaps++
			}

			if record.Value == addField(0, nil) {
				tombstones++
			}
		}
	}

	return gaps, tombstones
}

// Stops has the offset of the first record that a group leaves unread, for each partition that has one.
type Stops map[Place]int64

// StopsWithLag leaves that many of the written records unread, in runs of random lengths. A single one is in a transaction.
func (c *Company) StopsWithLag(lag int) (Stops, error) {
	stops, unread := Stops{}, map[Place]int{}
	candidates := slices.DeleteFunc(slices.Clone(c.partitions), func(p *partition) bool { return lag == 1 && !p.isTransactional })
	for left := lag; left > 0; {
		if len(candidates) == 0 {
			return nil, fmt.Errorf("too few records for a lag of %d", lag)
		}

		i := c.random.IntN(len(candidates))
		p := candidates[i]
		run := min(left, 1+c.random.IntN(50), len(p.records)-unread[p.Place])
		if run == 0 {
			candidates = slices.Delete(candidates, i, i+1)
			continue
		}

		left -= run
		unread[p.Place] += run
		stops[p.Place] = p.records[len(p.records)-unread[p.Place]].Offset
	}

	return stops, nil
}

// Offsets returns what a group commits at these stops: the offset after the last record that it has read.
func (c *Company) Offsets(stops Stops) map[Place]int64 {
	offsets := map[Place]int64{}
	for _, p := range c.partitions {
		offsets[p.Place] = 0
		if read := p.countBefore(stops); read > 0 {
			offsets[p.Place] = p.records[read-1].Offset + 1
		}
	}

	return offsets
}

// Mistakes compares what a group has read after its move with what it had left unread. Nothing of that may have been compacted.
// TestGroups pins the offsets of a group in compacted logs.
func (c *Company) Mistakes(stops Stops, got Records) (twice, missed int) {
	for _, p := range c.partitions {
		read, isSeen := p.countBefore(stops), map[int]bool{}
		for _, record := range got[p.Place] {
			if number := record.number(); number < read || isSeen[number] {
				twice++
			} else {
				isSeen[number] = true
			}
		}

		missed += len(p.records) - read - len(isSeen)
	}

	return twice, missed
}

func (p *partition) countBefore(stops Stops) int {
	if stop, found := stops[p.Place]; found {
		return slices.IndexFunc(p.records, func(r Record) bool { return r.Offset >= stop })
	}

	return len(p.records)
}
