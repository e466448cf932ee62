import { runShim } from '../src/service/shim/process/main.ts'

await runShim()
