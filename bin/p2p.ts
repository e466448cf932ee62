import { reportOwnCrashes } from '../src/platform/os/report-crash.ts'
import { whileLoading } from '../src/platform/while-loading.ts'

reportOwnCrashes('p2p')

const { runCli, processContext } = await whileLoading(() => import('../src/cli/index.ts'))
process.exitCode = await runCli(processContext(whileLoading))
