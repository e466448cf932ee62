/*
 * Runs test files one after another in this process, each as a suite with its own hooks. Loading src/ takes longer than most unit tests do,
 * and here the files share that cost.
 */
import { after, describe } from 'node:test'
import { pathToFileURL } from 'node:url'

for (const file of process.argv.slice(2)) {
  const finished = Promise.withResolvers<void>()
  void describe(file, async () => {
    try {
      await import(pathToFileURL(file).href)
      after(() => finished.resolve())
    } catch (error) {
      finished.resolve()
      throw error
    }
  })
  await finished.promise
}
