import { spawnSync } from 'node:child_process'
import { shellWord } from '../base/text/shell-words.ts'
import { CliError } from '../base/errors.ts'

export interface ToolResult {
  code: number | null
  output: string
}

/** Runs a system command and returns its exit code and output. Never throws. */
export function tryTool(command: string, args: readonly string[]): ToolResult {
  const { status, stdout, error } = spawnSync(command, args, { encoding: 'utf8', env: { ...process.env, LC_ALL: 'C' } })
  return { code: error ? null : status, output: stdout ?? '' }
}

/**
 * Runs a system command that must succeed.
 * @throws {CliError} P2P_CLI_TOOL_FAILED with the command's output
 */
export function runTool(command: string, args: readonly string[]): string {
  const { status, stdout, stderr, error } = spawnSync(command, args, { encoding: 'utf8' })
  if (status === 0) return stdout
  const why = error ? error.message : stderr.trim() || stdout.trim() || `exited with code ${status}`
  throw new CliError('P2P_CLI_TOOL_FAILED', `"${[command, ...args].join(' ')}" failed: ${why}`, { command, status })
}

/** Returns the output lines of a system command, or none if it cannot be run. */
export function toolLines(command: string, args: readonly string[]): string[] {
  return tryTool(command, args)
    .output.split('\n')
    .filter((line) => line !== '')
}

/** Formats a command with shell quoting. */
export function commandLine(words: readonly string[]): string {
  return words.map(shellWord).join(' ')
}
