import { randomUUID } from 'node:crypto'
import { appendFileSync, existsSync, writeSync } from 'node:fs'

const { NOTES, PRIVATE, KEY, VERSION } = process.env
const LINE_MS = 100

export const id = randomUUID().slice(0, 8)

/** Appends to a file that all of the shop's processes share, whichever node they run on. */
export function note(event, facts) {
  appendFileSync(`${NOTES}/journal`, `${JSON.stringify({ event, id, ...facts })}\n`)
}

/** Notes this process's start and exit, and logs numbered lines in between. */
export function begin(service, onStop) {
  let lines = 0
  const log = () => writeSync(1, `line ${id} ${++lines}\n`)
  process.on('SIGTERM', onStop).on('exit', () => {
    log()
    note('exit', { lines })
  })
  note('start', { service, settings: { version: VERSION, key: KEY, isGranted: existsSync(`${PRIVATE}/file`) } })
  setInterval(log, LINE_MS)
}
