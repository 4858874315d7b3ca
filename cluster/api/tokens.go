package api

import (
	"log/slog"

	"github.com/mqbridge/mqb/internal/security/auth"
)

// Token is a secret with the role that it grants. For its fields and methods, see [auth.Token].
type Token = auth.Token

// ParseTokens parses the text of a token file. Each line is a token with the role admin, or a role,
// a name and a token.
func ParseTokens(text []byte) ([]*Token, error) { return auth.ParseTokens(text) }

// Role defines what a client may do. Each role includes the lower ones.
type Role = auth.Role

// The roles; see docs/operation/security.md.
const (
	RoleNone    = auth.None
	RoleRead    = auth.Read
	RoleOperate = auth.Operate
	RoleAdmin   = auth.Admin
)

// Caller is an authenticated client of a node, with its Name and its Role.
type Caller = auth.Client

// Audit logs changes and refused requests. For its methods, see [auth.Audit].
type Audit = auth.Audit

// NewAudit returns an Audit that writes to log.
func NewAudit(log *slog.Logger) *Audit { return auth.NewAudit(log) }
