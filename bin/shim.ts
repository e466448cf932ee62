import { reportOwnCrashes } from '../src/platform/os/report-crash.ts'
import { runShim } from '../src/runtime/shim/process/main.ts'

reportOwnCrashes('shim')
await runShim()
