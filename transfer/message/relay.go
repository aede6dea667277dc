package message

// TypeRelay is the type of a frame with a Relay.
const TypeRelay byte = 0x16

// Relay asks for the next changeset now, since the author of most of it does not send it. It is not for a
// node of the first release.
type Relay struct{ Tree string }

// Encode writes a relay. Like a close, it has nothing but the tree.
func (r Relay) Encode() []byte { return Close(r).Encode() }

// DecodeRelay reads a relay.
func DecodeRelay(b []byte) (Relay, error) {
	c, err := DecodeClose(b)
	return Relay(c), err
}
