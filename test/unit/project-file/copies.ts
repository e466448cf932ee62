/* Derives each kind of copy from a folder with a `p2p.yaml`, as its command does, and packs its services without a cluster. */
import assert from 'node:assert/strict'
import { existsSync, readFileSync, realpathSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import type { CliContext } from '../../../src/client/context.ts'
import type { Session } from '../../../src/client/session/connect.ts'
import { readLocalPlan } from '../../../src/project-file/develop/local-plan.ts'
import { rehearsalFile } from '../../../src/project-file/develop/rehearsal-file.ts'
import { readFileProject } from '../../../src/project-file/project/file-project.ts'
import type { ProjectFileService, Uploads } from '../../../src/project-file/project/project.ts'

/** The environment that holds the own values of each kind of copy. */
export const ENVIRONMENTS = { staging: 'staging', preview: 'preview', rehearsal: 'preview', dev: 'local' } as const
export type CopyKind = keyof typeof ENVIRONMENTS

const SESSION = {
  call: async (route: string) =>
    ({ 'GET /cluster/nodes': { nodes: [] }, 'GET /api/hosts': { hosts: [] } })[route] ?? [],
} as unknown as Session

/** @param rehearsed the environment that a rehearsal starts from, or that is deployed in place of staging */
export async function membersOf(folder: string, kind: CopyKind, rehearsed?: string): Promise<ProjectFileService[]> {
  const cli = { workingDirectory: folder, environment: {}, stderr: { write: () => true } } as unknown as CliContext
  if (kind === 'dev') {
    const root = realpathSync(folder)
    const machine = { sitePort: 3000, hasEngine: false, servers: [], canMount: false, attemptOf: () => 1 }
    const plan = await readLocalPlan(cli, SESSION, { ...machine, file: join(root, 'p2p.yaml'), folder: root })
    return plan.members.map(({ member }) => member)
  }

  const text = readFileSync(join(folder, 'p2p.yaml'), 'utf8')
  const local =
    kind === 'rehearsal'
      ? { ...rehearsalFile(text, 'p2p.yaml', 20_000, rehearsed), packerOf: () => undefined }
      : undefined
  const flags = kind === 'staging' ? { environment: rehearsed ?? 'staging' } : { preview: 'idea' }
  return (await readFileProject(cli, 'p2p.yaml', { job: true, ...flags }, local)).members(SESSION)
}

/** Returns all that the cluster would get for a service: its request, its backup settings, its manifest and its files. */
export async function sentFor(folder: string, member: ProjectFileService): Promise<string> {
  const sent: unknown[] = [member.backup]
  const upload: Uploads['upload'] = async (_flags, pack) => {
    const output = `${folder}.bundle`
    const options = { signal: new AbortController().signal, imageOf: () => assert.fail('no service has an image') }
    const { digest, manifest, build } = await pack(output, options).finally(() => rmSync(output, { force: true }))

    const paths = manifest.files.map(({ path }) => join(folder, path))
    // The folder's manifest is a file of the app. What applies of it is in the bundle's manifest.
    const packed = paths.filter((path) => existsSync(path) && !path.endsWith('manifest.json'))
    sent.push(manifest, ...packed.map((path) => readFileSync(path, 'utf8')))
    return { ...manifest, digest, ...(build && { build }) }
  }

  sent.push(await member.prepare({ session: SESSION, upload, note: () => {} }))
  return JSON.stringify(sent)
}
