import HoldfastCStatic
import HoldfastCommand
import HoldfastStackAgent

// A single executable for containers, which contains `holdfast`, `holdfast-agent` and all their libraries. The name
// under which it is called selects the program.
if holdfast_is_agent() { await runHoldfastAgent() } else { await runHoldfast() }
