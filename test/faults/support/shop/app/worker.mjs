import { setTimeout as sleep } from 'node:timers/promises'
import { begin, id, note } from './journal.mjs'
import { query, send } from './query.mjs'

const JOB_MS = 500
const RETRY_MS = 100

/** Holds an idle connection, as a pool does. */
function keepSession() {
  const socket = send('session').on('error', () => {})
  socket.resume().on('close', () => {
    note('disconnect')
    setTimeout(keepSession, RETRY_MS)
  })
}

let isStopping = false
begin('worker', () => (isStopping = true))
keepSession()
// A job is lost if the worker is killed, or if its database stops first and stays away.
for (let count = 1; ; count++) {
  const job = `job-${id}-${count}`
  note('job', { job })
  await sleep(JOB_MS)
  while ((await query(job)) !== 'stored') await sleep(RETRY_MS)
  if (isStopping) process.exit()
}
