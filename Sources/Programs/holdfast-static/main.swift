import HoldfastCStatic
import HoldfastCommand
import HoldfastStackAgent

// One file for containers, which contains `holdfast`, `holdfast-agent` and all their libraries. Its name selects the program.
if holdfast_is_agent() { await runHoldfastAgent() } else { await runHoldfast() }
