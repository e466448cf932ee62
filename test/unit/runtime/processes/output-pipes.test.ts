import assert from 'node:assert/strict'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import { startChild } from '../../../../src/platform/os/index.ts'
import { openInputPipe, openOutputPipes } from '../../../../src/runtime/processes/output/output-pipes.ts'

async function echoByPath(message: string): Promise<string[]> {
  const [input, output] = await Promise.all([openInputPipe(), openOutputPipes()])
  assert.ok(input && output)

  // The shell may close its own end of the pipeline while `ls` is listing it.
  const script =
    'head -n 1 /dev/stdin >/dev/stdout; ls -l /proc/$$/fd 2>/dev/null | grep -c p2p-core-pipes >/dev/stderr'
  const child = startChild('sh', ['-c', script], { stdio: [input.readFd, ...output.writeFds] })
  input.closeReadFd()
  output.closeWriteFds()
  input.stdin.write(message)

  await child.exited
  input.stdin.destroy()
  return Promise.all([text(output.stdout), text(output.stderr)])
}

test('simultaneous processes get their own pipes, and inherit no spare one', {
  skip: process.platform !== 'linux',
}, async () => {
  const messages = Array.from({ length: 30 }, (_, index) => `${index}\n`)
  const expected = messages.map((message) => [message, '3\n'])
  assert.deepEqual(await Promise.all(messages.map(echoByPath)), expected)
})
