// Package point makes points: consistent states of a running unit, which the peers apply as a whole.
//
// Each unit has a Maker, which decides when a point is due (maker.go, pace.go) and makes it (make.go)
// from a View of the frozen unit. node/replica decides how points are applied.
package point
