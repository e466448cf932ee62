import { runChild } from '../../src/platform/os/index.ts'

/**
 * Runs JavaScript in a process that has used up its file descriptors. The code can call `freeDescriptors()`, and its
 * imports are relative to the repository.
 * @returns the lines that it printed
 * @throws if the process crashes, has an unhandled rejection or never finishes
 */
export async function runWithoutDescriptors(code: string): Promise<string[]> {
  const script = `
    import { closeSync, openSync } from 'node:fs'
    // The first use of the output needs a descriptor.
    console.log()
    const descriptors = []
    const freeDescriptors = () => descriptors.forEach((descriptor) => closeSync(descriptor))
    try {
      for (;;) descriptors.push(openSync('/dev/null'))
    } catch {}
    ${code}`
  const node = [process.execPath, '--conditions=source', '--input-type=module', '--eval', script]
  const options = { cwd: new URL('../..', import.meta.url), timeout: 60_000 }

  const { stdout } = await runChild('/bin/sh', ['-c', 'ulimit -n 128 && exec "$@"', 'sh', ...node], options)
  return stdout.trim().split('\n')
}
