import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { test } from 'node:test'

const SOURCE = JSON.stringify(import.meta.resolve('../../../src/platform/while-loading.ts'))

/** Runs a program in which `heat(name)` makes a function hot. @returns what V8 has optimized of them, such as `after MAGLEV` */
function optimized(program: string, ...flags: string[]): string[] {
  const whole = `
    import { whileLoading } from ${SOURCE}
    function heat(name) {
      const hot = new Function('return function hot_' + name + '(n) { return (n * 31 + 7) | 0 }')()
      new Int32Array(200_000).forEach(hot)
    }
    ${program}`
  const args = ['--trace-opt', '--no-concurrent-recompilation', '--no-warnings', ...flags, '--input-type=module']
  const { status, stdout, stderr } = spawnSync(process.execPath, args, { input: whole, encoding: 'utf8' })
  assert.deepEqual([status, stderr], [0, ''])
  const found = stdout.matchAll(/completed compiling .*hot_(\w+) .*target (MAGLEV|TURBOFAN)/g)
  return [...new Set(found.map(([, name, compiler]) => `${name} ${compiler}`))]
}

test('nothing is optimized until the last load has ended, well or not; then everything is again', () => {
  const program = `
    await whileLoading(async () => {
      await whileLoading(async () => {})
      heat('during')
      throw new Error('a file is missing')
    }).catch(() => {})
    heat('after')`
  assert.deepEqual(optimized(program), ['after MAGLEV', 'after TURBOFAN'])
})

test('a compiler that Node.js was told to do without stays off', () => {
  const program = `await whileLoading(async () => {}); heat('after')`
  assert.deepEqual(optimized(program, '--no-maglev'), ['after TURBOFAN'])
})
