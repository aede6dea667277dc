package sim

import "testing"

// These histories once failed, in an order of events that no transcript can force.
func TestHistoriesThatFailed(t *testing.T) {
	for name, h := range map[string]history{
		"crossing verdicts":                                drawUnits(18290629335660781036),
		"an empty loser that nobody has":                   draw(4286955413218936348, allFaults),
		"an old copy that is too fresh to be read":         draw(111997, allFaults),
		"an empty loser before another":                    draw(3869370140701233447, allFaults),
		"writes of a lost term that no scan had found":     drawLeases(4068901529599423957),
		"an empty file in the winning variant":             drawLeases(4068901529599379740),
		"a gap in a branch that has lost":                  drawLeases(15938293669091752048),
		"a swap after the winner has stopped":              drawLeases(15938293669091787924),
		"a late head with an old digest":                   draw(3603115415159717997, allFaults),
		"the present holder is no party":                   drawLeases(2391483552935485150),
		"a claim that cannot wait for an open file":        drawLeases(2391483552935510662),
		"new siblings after an election has timed out":     drawUnits(8037731878408080091),
		"an old copy that is linked before its scan":       draw(67619, allFaults),
		"the elected node cannot store, twice":             draw(8129, 0),
		"an old copy of a file with many contents":         draw(7013723258538492887, allFaults),
		"a clock passes the moment of a write again":       draw(1798222705519213126, clean),
		"a removal after the clock was set back":           draw(1798222705519309468, clean),
		"a mate is amended after a crash replaced a name":  draw(17354247719963773327, allFaults),
		"one split with other parties on two branches":     drawLeases(15698888505885735610),
		"a swap of a file whose move had failed":           drawUnits(3731995542627194940),
		"a winner's first files are not scanned yet":       drawLeases(518510),
		"a folder waits for a missing content in it":       draw(505696, allFaults),
		"both ends of a handover die":                      drawLeases(5466779922355356942),
		"linked and written while a coarse disk gets it":   draw(4637019503159134241, allFaults),
		"two inspections of a folder that became a file":   run{among: allFaults, renames: true}.draw(221341),
		"replaced at a time that looks rounded":            run{among: allFaults, renames: true}.draw(7640),
		"a coarse folder is not seen after its apply":      draw(7912, allFaults),
		"a flood ends while the clock is set back":         run{among: allFaults, renames: true}.draw(260930),
		"a copy replaces a name that was just linked to":   draw(4637019503159097602, allFaults),
		"removed after an apply that failed late":          run{among: allFaults, shuffles: true}.draw(7409544641860371061),
		"a restart as a kept change may be recorded":       drawBeside(21620),
		"a link is broken beside the holder":               drawBeside(26516),
		"a folder replaces an unsent file beside it":       drawBeside(11870),
		"a missing content in a unit that nobody holds":    drawBeside(8295),
		"a swap waits for a missing content":               drawBeside(27777),
		"a postponed deletion in a folder that is gone":    drawBeside(9118577745941447933),
		"a verdict waits behind a stuck point":             drawBeside(9118577745941435929),
		"two touched links leave their group one by one":   run{among: allFaults, shuffles: true}.draw(551116892432041339),
		"only the winner can give a content up":            drawBeside(10309258876172937963),
		"the winner's only copy has lost a link":           drawBeside(16282031090313538034),
		"a yield while a takeover starts the unit":         drawBeside(16282031090313527977),
		"a restored machine deletes in a pruned folder":    run{among: allFaults, renames: true, shuffles: true, outruns: true}.draw(608),
		"a symlink passes the old name during a crash":     run{among: allFaults, renames: true}.draw(26438),
		"a rename outlasts the write before it":            run{among: allFaults, shuffles: true}.draw(582586),
		"an empty holder restarts and cedes":               run{leases: true, neighbour: true}.draw(583541),
		"two former holders each decide for themselves":    drawLeases(621182),
		"both names of an interrupted rename are reused":   run{among: allFaults, renames: true, shuffles: true, outruns: true}.draw(1775),
		"a mate is applied while a name is ignored":        run{among: clean, patterns: true}.draw(2277),
		"the loser's ignored file lies beneath a file":     run{units: true, patterns: true}.draw(457),
		"a local change is ignored as the lease ends":      run{leases: true, patterns: true}.draw(311),
		"the loser's ignored file is replicated again":     run{leases: true, patterns: true}.draw(12783),
		"a file is ignored while its swap waits":           run{leases: true, full: true, backup: true, patterns: true}.draw(19165),
		"a linked path is ignored while it is in flight":   run{leases: true, full: true, backup: true, patterns: true}.draw(8437),
		"a loser with an ignored folder wins next":         run{leases: true, full: true, backup: true, patterns: true}.draw(34988),
		"a file has a version that is an ignored folder":   run{among: clean, renames: true, folders: true}.draw(1806),
		"an apply of an ignored folder fails late":         run{among: allFaults, folders: true}.draw(72802),
		"the lease ends during an apply in a local folder": run{beside: true, folders: true}.draw(83229),
		"a link takes the place of a missing content":      run{units: true, patterns: true}.draw(720926),
		"a winner's ignored file is of an earlier loser":   run{beside: true, patterns: true}.draw(8111),
		"a link replaces what was just applied":            run{among: allFaults, renames: true, folders: true}.draw(83136),
		"a local file outlasts its pending version":        run{among: allFaults, backup: true}.draw(717923),
		"an ignored file has a version that is a folder":   run{files: true}.draw(769),
		"a winner's ignored file is the loser's folder":    run{leases: true, files: true}.draw(70),
		"a new file is renamed over a fresh apply":         run{among: allFaults, shuffles: true, files: true}.draw(259),
	} {
		for _, h.eager = range []bool{true, false} {
			if s := play(h, nil); s.failure != "" {
				t.Errorf("%s: %s", name, s.failure)
			}
		}
	}
}
