// Entry point of the single-command bundles (scripts/build.ts). They are CommonJS, so top-level await is not available.
import { processContext, runCli } from '../src/cli/index.ts'
import { reportOwnCrashes } from '../src/platform/os/report-crash.ts'

reportOwnCrashes('p2p')

void runCli(processContext()).then((code) => {
  process.exitCode = code
})
