import type { ProjectScope } from '../base/services/scope.ts'
import { TestQueue } from './test-queue.ts'
import {
  createTestService,
  type TestableService,
  type TestHooks,
  type TestService,
  type TestServiceOptions,
  warnOfUndescribedValues,
} from './test-service.ts'

export interface TestProjectOptions<Key extends string = string>
  extends Pick<TestServiceOptions, 'services' | 'clock' | 'ioWaitMs' | 'postgres'> {
  /** The project's name, for code that uses full names such as `shop-stock`. @default `test` */
  name?: string
  /** The settings of each service, by its key. */
  settings?: { readonly [Each in Key]?: Pick<TestServiceOptions, 'config' | 'secrets' | 'dataDirectory'> }
}

/**
 * Runs several services in a test, under their keys in `p2p.yaml`. Their calls, tasks and events reach each other, and `callers` applies. A task
 * that is due, or a method with `on`, runs until it finishes, sleeps or fails before `later` or `publish` resolves.
 * @param t as for `startTestService`
 * @throws the errors of `startTestService`
 * @example
 * ```ts
 * const shop = await startTestProject(t, { orders, stock })
 * await shop.orders.client.place({ item: 'lamp' })
 * assert.deepEqual(await shop.stock.client.reserved(), ['lamp'])
 * ```
 */
export async function startTestProject<Sources extends Record<string, TestableService>>(
  t: TestHooks | undefined,
  sources: Sources,
  options: TestProjectOptions<keyof Sources & string> = {},
): Promise<{ readonly [Key in keyof Sources]: TestService<Sources[Key]> }> {
  const { name = 'test', settings, ...shared } = options
  const keys = Object.keys(sources)
  const fullNames = Object.fromEntries(keys.map((key) => [`${name}-${key}`, key]))
  const ownNames = Object.fromEntries(keys.map((key) => [key, key]))
  const scope: ProjectScope = { project: name, id: '', services: keys, keys: { ...fullNames, ...ownNames } }

  const queue = new TestQueue(shared, scope)
  const created = Object.entries(sources).map(
    ([key, source]) =>
      [
        key,
        createTestService(t, source, { ...shared, ...settings?.[key] }, { queue, project: { key, scope } }),
      ] as const,
  )

  // They start together, because one may call another from `initialize`.
  await Promise.all(queue.members().map((member) => member.start()))
  await queue.settled()
  for (const member of queue.members()) warnOfUndescribedValues(member)

  return Object.fromEntries(created.map(([key, { tested }]) => [key, tested])) as never
}
