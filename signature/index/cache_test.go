package index

import "testing"

func TestCacheIsBoundedAndKeepsWhatIsUsed_I12(t *testing.T) {
	var c cache
	used := &cached{weight: 1}
	c.put("used", used)
	for i := range 5 * generationSize {
		c.put(samplePath(i), noRecord)
		if i%(generationSize/2) == 0 && c.get("used") != used {
			t.Fatalf("forgotten after %d others", i)
		}
	}
	if n := len(c.young) + len(c.old); n > 2*generationSize || c.get(samplePath(0)) != nil {
		t.Errorf("%d entries, and the first is %v", n, c.get(samplePath(0)))
	}
}
