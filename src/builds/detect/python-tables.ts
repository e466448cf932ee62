/* Leaves out Python code that a server never runs, and that therefore creates no tables when it starts. */
import type { CodeFile } from './app-code.ts'

/** A function with a decorator of Click, Typer or Flask's CLI. */
const COMMAND = /^([ \t]*)@[\w.]+\.command\(.*\n(?:.*\n){0,20}?\1(?:async )?def .*\n(?:\1[ \t].*(?:\n|$)|\n)*/gm
const MAIN_BLOCK = /^if __name__ *== *["']__main__["']:.*\n(?:[ \t].*(?:\n|$)|\n)*/m

/** Returns an app's code without the commands of its CLI, and without the main blocks that `startup` does not run. */
export function codeOfServer(code: readonly CodeFile[], startup: string): CodeFile[] {
  return code.map(([path, source]) => {
    if (!path.endsWith('.py')) return [path, source]

    const withoutCommands = source.replaceAll(COMMAND, '')
    return [path, startup.includes(path) ? withoutCommands : withoutCommands.replace(MAIN_BLOCK, '')]
  })
}
