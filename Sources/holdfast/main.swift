import HoldfastCommand

await runHoldfast()
