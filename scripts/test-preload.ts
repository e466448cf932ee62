/* Loaded before each test file. Many tests run parts of a node in their own process, so a crash there must not be retried either. */
import { isMainThread } from 'node:worker_threads'
import { reportCrash, reportOwnCrashes } from '../src/platform/os/report-crash.ts'

// Threads and forked children inherit this file, and a listener would change how they treat a rejection.
const isTestProcess = isMainThread && !process.connected

if (isTestProcess) {
  reportOwnCrashes('test process')
  process.on('unhandledRejection', (error) => reportCrash('test process', error))
}
