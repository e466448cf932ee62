import assert from 'node:assert/strict'
import { test } from 'node:test'
import { javaOptions } from '../../../../src/runtime/drivers/java-options.ts'

const NEW = { P2P_PRODUCTION_DEFAULTS: '1' }
const JAVA = { exec: { command: 'java', args: ['-jar', 'app.jar'], env: {} } }

test('the heap fits the memory limit, and is modest without one', () => {
  const heapOf = (limits: object, machineMb = 24_000) =>
    javaOptions({ ...JAVA, limits }, NEW, machineMb)['JAVA_TOOL_OPTIONS']

  assert.deepEqual(
    [256, 512, 4_096].map((memoryMb) => heapOf({ memoryMb })),
    ['-Xmx128m', '-Xmx288m', '-Xmx3072m'],
  )
  assert.deepEqual([heapOf({}), heapOf({}, 2_000)], ['-Xmx1024m', '-Xmx500m'])
})

test('JAVA_OPTS reaches the JVM once, and its heap takes precedence', () => {
  const optionsOf = (JAVA_OPTS: string, P2P_JAVA_COMMAND = 'java -jar app.jar') =>
    javaOptions({}, { ...NEW, JAVA_OPTS, P2P_JAVA_COMMAND }, 24_000)

  assert.deepEqual(optionsOf('-XX:MaxRAMPercentage=50'), { JAVA_TOOL_OPTIONS: '-XX:MaxRAMPercentage=50' })
  assert.deepEqual(optionsOf('-Xms2g'), { JAVA_TOOL_OPTIONS: '-Xmx2048m -Xms2g' })
  assert.deepEqual(optionsOf('-server -Xmx1g'), { JDK_JAVA_OPTIONS: '-server -Xmx1g' })
  assert.deepEqual(optionsOf('-Da=b', 'java $JAVA_OPTS -jar a.jar'), { JAVA_TOOL_OPTIONS: '-Xmx1024m' })
})

test('a service from an earlier release, or in another language, gets no options', () => {
  assert.deepEqual(javaOptions(JAVA, { JAVA_OPTS: '-Da=b' }, 24_000), {})
  assert.deepEqual(javaOptions({ exec: { command: 'node', args: ['java.js'], env: {} } }, NEW, 24_000), {})
})
