import { whileLoading } from '../src/platform/while-loading.ts'

const { runCli, systemHost } = await whileLoading(() => import('../src/cli/index.ts'))
process.exitCode = await runCli(systemHost(whileLoading))
