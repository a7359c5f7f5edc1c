import HoldfastStackAgent

await runHoldfastAgent()
