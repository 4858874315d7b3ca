package redis

import "github.com/mqbridge/mqb/internal/failure/cause"

var causes = map[string]cause.Cause{
	"WRONGPASS":   {Kind: cause.Password},
	"NOAUTH":      {Kind: cause.Login},
	"NOPERM":      {Kind: cause.Permission},
	"NOGROUP":     {Kind: cause.Missing, Object: "consumer group"},
	"OOM":         {Kind: cause.Full},
	"READONLY":    {Kind: cause.ReadOnly},
	"BUSY":        {Kind: cause.Overloaded},
	"LOADING":     {Kind: cause.Unreachable},
	"CLUSTERDOWN": {Kind: cause.Unreachable},
}

// Diagnose recognizes the error replies of the server.
func Diagnose(err error) cause.Cause { return causes[ErrorCode(err)] }
