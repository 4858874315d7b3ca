package tx

import "github.com/mqbridge/mqb/message"

// Unencode undoes EncodeMessages, so that Session.Commit can encode the rows for an altered table. messages is
// what Messages has returned in the same Commit.
func (t *Txn) Unencode(messages *message.Batch) {
	t.buf, t.unencoded, t.messages = t.buf[:0], true, messages
	for i := range t.ends {
		t.buf = append(t.buf, messages.Payload(i)...)
		t.ends[i], t.kinds[i] = len(t.buf), 0
	}
}
