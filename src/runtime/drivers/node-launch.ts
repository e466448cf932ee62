import { mkdir } from 'node:fs/promises'
import { removeFolder } from '../../platform/os/index.ts'
import { TEMPORARY_VARIABLES } from '../processes/child-environment.ts'
import { restrictedNodeCommand } from '../processes/confinement.ts'
import { readableSystemPaths } from '../processes/readable-system.ts'
import type { Confinement } from '../processes/sandbox-view.ts'
import { scratchDirectoryOf } from '../processes/service-directories.ts'
import type { SpawnNeeds } from '../processes/spawn-process.ts'
import type { RunSpec } from './instance-run.ts'

const ALLOW_INSPECTOR = ['--allow-inspector', '--disable-warning=PERM0004']

/** How to start the Node.js process of a service. */
export interface NodeLaunch {
  command: string[]
  env: Record<string, string>
  mayStartProcesses: boolean
  /** Deletes the process's temporary files. Never rejects. */
  remove(this: void): Promise<void>
}

/** In a sandbox, a service is plain Node.js. Without one, the permission model gives it about the same view. See ADR 118. */
export async function nodeLaunch(
  needs: SpawnNeeds,
  { id, spec }: RunSpec,
  args: readonly string[],
  confinement: Confinement,
): Promise<NodeLaunch> {
  if (needs.tools.bwrap !== undefined)
    return { command: [process.execPath, ...args], env: {}, mayStartProcesses: true, remove: async () => {} }

  const system = await readableSystemPaths(confinement, needs.foreignPaths())
  const temporary = scratchDirectoryOf(confinement.stateDirectory, spec.name, `${id.replace(/.*#/, '')}-tmp`)
  await removeFolder(temporary)
  await mkdir(temporary, { recursive: true, mode: 0o700 })

  // `p2p dev` runs the user's own code, which will have a sandbox on a server.
  const childProcess = spec.permissions.childProcess || spec.source !== undefined
  const allowed: Confinement = {
    ...confinement,
    permissions: { ...confinement.permissions, childProcess },
    program: [...confinement.program, ...system],
    volumes: [...(confinement.volumes ?? []), temporary],
  }
  const inspector = spec.inspectPort === undefined ? [] : ALLOW_INSPECTOR
  return {
    command: restrictedNodeCommand([...inspector, ...args], allowed, needs.tools),
    env: Object.fromEntries(TEMPORARY_VARIABLES.map((name) => [name, temporary])),
    mayStartProcesses: childProcess,
    // The next run with this number deletes whatever is left.
    remove: () => removeFolder(temporary).catch(() => {}),
  }
}
