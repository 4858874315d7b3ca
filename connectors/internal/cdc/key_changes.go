package cdc

import (
	"bytes"
	"log/slog"
	"slices"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/rows/deleteguard"
	"github.com/mqbridge/mqb/message"
)

// Half says which part of a change a message is. With split_key_change, an update that changes the key becomes two
// messages. Each has only one key, so they may go through different partitions of a topic.
type Half uint8

const (
	// Whole is a change that isn't split.
	Whole Half = iota
	// OldHalf deletes the old key.
	OldHalf
	// NewHalf has the row with its new key.
	NewHalf
)

// KeyChanges decides which updates are split.
type KeyChanges struct {
	options Options
	log     *slog.Logger
	// warning is about an update that isn't split. It is "" once it was logged.
	warning string
	oldKey  []byte // of the last update that was split
}

// partialWarning is for an update whose delete would lose values.
const partialWarning = "split_key_change can't split an update that lacks large values, so its old row may stay after a topic with several partitions " +
	"(set REPLICA IDENTITY FULL on the table)"

func newKeyChanges(claim connectors.Claim, options Options) KeyChanges {
	k := KeyChanges{options: options, log: claim.Log}
	if options.SplitsKeyChanges {
		k.warning = partialWarning
	} else if slices.ContainsFunc(claim.Spec.Outputs(), claim.Spec.SendsMovedKeys) {
		k.warning = deleteguard.MovedKeyWarning
	}

	return k
}

// NeedsKeys reports whether Splits has to see the updates.
func (k *KeyChanges) NeedsKeys() bool { return k.options.SplitsKeyChanges || k.warning != "" }

// Splits reports whether an update becomes two messages. isWhole means that it has all values of its row.
func (k *KeyChanges) Splits(update changes.Change, isWhole bool) bool {
	k.oldKey = append(k.oldKey[:0], update.OldKey...)
	if len(update.OldKey) == 0 || bytes.Equal(update.Key, update.OldKey) {
		return false
	}

	splits := k.options.SplitsKeyChanges && isWhole
	if !splits && k.warning != "" {
		k.log.Warn(k.warning, "table", string(update.Table), logging.Surprise, logging.Event)
		k.warning = ""
	}

	return splits
}

// Label completes the last message. A NewHalf was added as an insert, but is called an update, as in mq-bridge.
// It has no old_key: an output would move the row with that key, which may be a newer one by then.
func (k *KeyChanges) Label(batch *message.Batch, half Half) {
	if half == NewHalf {
		batch.PutMeta(batch.Len()-1, k.options.Prefix+"operation", []byte("update"))
		batch.AddMeta(k.options.Prefix+"split_from", k.oldKey)
	}
}

// Width returns how many versions and ordinals each change takes. Changes that aren't split take two as well,
// since a run skips changes without looking at them.
func (k *KeyChanges) Width() int64 {
	if k.options.SplitsKeyChanges {
		return 2
	}

	return 1
}

// Offset returns which of these a message gets, from 0.
func (k *KeyChanges) Offset(half Half) int64 {
	if half == OldHalf {
		return 0
	}

	return k.Width() - 1
}

// Completed returns how many of the counted changes of a position a run skips.
func Completed(count int64, isHalfway bool) int64 {
	if isHalfway {
		return count - 1
	}

	return count
}
