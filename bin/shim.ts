import { runShim } from '../src/runtime/shim/process/main.ts'

await runShim()
