import { busyboxImage, startEngine, type TestEngine } from '../../../e2e/support/engine.ts'
import { IMAGE, imageFiles } from './project.ts'

let started: Promise<TestEngine> | undefined

/** Returns this process's container engine, with the shop's image. It ends with the process. */
export function shopEngine(): Promise<TestEngine> {
  return (started ??= startEngine().then(async (engine) => {
    await engine.load(await busyboxImage({}, imageFiles()), IMAGE)
    return engine
  }))
}
