export { runCli } from './run-cli.ts'
export { processContext } from './process-context.ts'
