package actors

import (
	"context"

	"github.com/mqbridge/mqb/actors/internal/assembly"
	"github.com/mqbridge/mqb/actors/internal/lag"
	"github.com/mqbridge/mqb/actors/internal/replay"
	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/route"
)

// The names in this file are released. Their code is in the packages below internal/. The types have the same names
// there, since the release guard follows a moved type by its name.

type (
	// Replayer sends dead letters through the rest of their route. For its methods, see [replay.Replayer].
	Replayer = replay.Replayer
	// ReplayConfig describes the route of a Replayer. For its fields, see [replay.ReplayConfig].
	ReplayConfig = replay.ReplayConfig
	// ReplayRequest selects letters of one dlq. For its fields, see [replay.ReplayRequest].
	ReplayRequest = replay.ReplayRequest
	// ReplayResult says what became of the letters of a replay. For its fields, see [replay.ReplayResult].
	ReplayResult = replay.ReplayResult
	// InputStatus describes the input of a route whose lag this node measures. For its fields, see [lag.InputStatus].
	InputStatus = lag.InputStatus
)

// RoundLetters is the most letters that one run of a replay takes.
const RoundLetters = replay.RoundLetters

// ErrReplayTakenOver means that another replay of the same dlq has fenced this one.
var ErrReplayTakenOver = replay.ErrTakenOver

// NewReplayer opens the steps, outputs and stores of a route. The caller closes it.
func NewReplayer(ctx context.Context, cfg ReplayConfig) (*Replayer, error) {
	return replay.New(ctx, cfg)
}

// OpenStore opens the store of a route's record: its transactional output, else checkpoint_store, else the
// coordinator. The returned function closes everything that was opened.
func OpenStore(ctx context.Context, registry *connectors.Registry, spec *route.Spec, env connectors.Env,
	c lease.Coordinator, keys lease.Keys) (checkpoint.Store, func() error, error) {
	return assembly.OpenStore(ctx, registry, spec, env, c, keys)
}
