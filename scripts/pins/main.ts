/* npm run pins [-- NAME…]: compares each pinned version with its registry. Exits with 1 if a pin is outdated, or could not be checked. */
import { comparePin } from './compare-pin.ts'
import { allPins } from './list-pins.ts'

const pins = allPins()
const requested = process.argv.slice(2)
const unknown = requested.find((name) => !pins.has(name))
if (unknown !== undefined) {
  console.error(`Unknown pin "${unknown}". The pins are: ${[...pins.keys()].join(', ')}`)
  process.exit(2)
}

for (const [name, pin] of pins) {
  if (requested.length > 0 && !requested.includes(name)) continue

  const { state, detail } = await comparePin(pin)
  console.log(`${name.padEnd(14)}${pin.version.padEnd(10)}${state.padEnd(10)}${detail}`.trimEnd())
  if (state !== 'current') process.exitCode = 1
}
