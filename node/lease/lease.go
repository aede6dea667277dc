// Package lease decides which node may run a unit: one at a time, in an epoch that a majority of the
// configured members has granted. A Voter grants; a Holder claims, renews and gives up. Both are pure:
// clock readings, messages and stored state come in as arguments, and what is to be sent or written is
// returned.
//
// Each epoch has at most one holder, and epochs only rise. This survives any crash and network fault,
// as long as no member restarts with a rolled-back Memory. There is also at most one holder at a time,
// if clock rates err by less than RateError and no machine pauses between calling Holds and acting on
// it. A claim made alone (without a majority) has neither guarantee.
//
// The rules are those of leases in Gray and Cheriton, "Leases" (SOSP 1989), with Paxos' promise for the epochs.
package lease

import (
	"cmp"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// RateError is by how much a clock may run too fast or too slow. Quartz and NTP's
// slewing stay below 0.001.
const RateError = 0.01

// Limits of what a Voter accepts.
const (
	MinTTL     = time.Second
	MaxTTL     = time.Minute
	MaxMembers = 31
	MaxGrants  = 4096 // units of which an epoch is remembered
)

// A Unit is what a lease is for.
type Unit struct {
	Tree string
	Name string // of the unit within the tree
}

// Compare orders units by tree, then by name.
func (u Unit) Compare(o Unit) int {
	return cmp.Or(cmp.Compare(u.Tree, o.Tree), cmp.Compare(u.Name, o.Name))
}

// A Grant is what a voter has promised: nobody else gets the unit before TTL has run out
// on its clock, and nobody at all this epoch or a lower one.
type Grant struct {
	Epoch  uint64
	Holder signature.NodeID
	TTL    time.Duration
	// Kept means that the previous holder yielded the unit to Holder, which has not claimed it yet.
	Kept bool
}

// A Verb is what a Voter is asked for.
type Verb uint8

const (
	Query   Verb = iota + 1 // would you grant the unit? Nothing is promised
	Claim                   // grant this epoch, or renew it
	Release                 // the holder gives the lease up
	Learn                   // report your state: the sender has lost its Memory or has a new member list
)

// An Ask is a request to a Voter.
type Ask struct {
	Verb    Verb
	Unit    Unit          // not of Learn
	Epoch   uint64        // of Claim and Release
	TTL     time.Duration // of Query and Claim
	Members []string      // the sender's member list, sorted
	// Heir is the node for which a Release reserves the unit for one term. Zero: no reservation.
	Heir signature.NodeID
	// Alone means that the operator wants the unit held here even without a majority, and even if this
	// node has lost its Memory. Only the node's own voter gets this flag.
	Alone bool
}

// A Why says why an answer is no.
type Why uint8

const (
	Granted   Why = iota // it is yes
	Older                // a higher epoch is known, or another node had this one
	Held                 // another node's lease has not run out
	NoMemory             // the voter has not yet learned from the others what was granted
	OtherList            // sender and voter have different member lists
	Changing             // the voter's list of members is new, and not yet that of a majority
	TooLong              // the TTL is above the voter's own
	Full                 // MaxGrants other grants still run
	NoVote               // the node is not a voter
)

// An Answer is a Voter's reply to an Ask. Except for Learn, Epoch is the unit's highest known epoch,
// Holder its holder (zero: unknown), and Left its remaining time on the voter's clock. If Why is Held,
// they describe the lease that is in the way.
type Answer struct {
	Yes    bool
	Why    Why
	Epoch  uint64 // of Learn: the highest of all units
	Holder signature.NodeID
	Left   time.Duration
	// Assumed, with Held: the voter has restarted since it last heard of that lease, which may have ended long ago.
	Assumed bool
	// For Learn: Memory.Known, the member list that the voter uses, and the one that is configured.
	Known               bool
	Adopted, Configured []string
}

// Majority returns the size of a majority of n members.
func Majority(n int) int { return n/2 + 1 }

// Usable is how long a holder may count on a term, by its own clock, from before it
// asked: the term less the margin for clocks of different rates.
func Usable(ttl time.Duration) time.Duration {
	return time.Duration(float64(ttl) * (1 - RateError) / (1 + RateError))
}

// StopTime is how long before the end of a lease its holder begins to stop the unit.
func StopTime(ttl time.Duration) time.Duration { return ttl * 2 / 5 }

// near tells whether two lists are equal or differ by one member: then every majority of
// one has a member in common with every majority of the other.
func near(a, b []string) bool {
	diff := 0
	for _, m := range a {
		if !slices.Contains(b, m) {
			diff++
		}
	}
	for _, m := range b {
		if !slices.Contains(a, m) {
			diff++
		}
	}
	return diff <= 1
}
