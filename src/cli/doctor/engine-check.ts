import { messageOf } from '../../base/errors.ts'
import { systemTools } from '../../service/index.ts'
import { type Finding, ok, problem } from './finding.ts'

const CHECK = 'Containers'

/** Checks that the container engine responds, and that its socket can be hidden from programs. Returns nothing if no engine is configured. */
export async function checkEngine(socketPath: string | undefined): Promise<Finding[]> {
  if (socketPath === undefined) return []
  const { probeEngine } = await import('../../node/index.ts')
  const found = await probeEngine(socketPath).then(
    ({ name, platform }) => ok(CHECK, `${name} (${platform}) at ${socketPath}`),
    (error: unknown) =>
      problem(CHECK, messageOf(error), `check the engine with: docker --host unix://${socketPath} version`),
  )
  if ((await systemTools()).bwrap !== undefined) return [found]
  return [
    found,
    problem(CHECK, "programs can use the engine's socket, which gives them root access", 'install bubblewrap'),
  ]
}
