import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { messageOf } from '../../../base/errors.ts'
import { type NodeConfig, nodePaths } from '../../../config/index.ts'
import { hiddenPathFinder, systemTools } from '../../../runtime/index.ts'
import { type Manifest, parseStoredManifest } from '../../../service/index.ts'
import { type DoctorFinding, warning } from './finding.ts'

const CHECK = 'Sandbox'

/** Warns about the programs on this node that name a path that their sandbox hides. */
export async function checkSandboxes(config: NodeConfig): Promise<DoctorFinding[]> {
  if ((await systemTools()).bwrap === undefined) return []
  const programs = [
    ...(await programsIn(config.servicesDirectory, 'manifest.json', (manifest) => ({ manifest }))),
    ...(await programsIn(join(config.stateDirectory, 'bundles'), 'p2p-bundle.json', (bundle) => bundle)),
  ]
  if (programs.length === 0) return []
  const hiddenPathsOf = await hiddenPathFinder(config.stateDirectory, nodePaths(config))
  return programs.flatMap(({ name, folder, manifest }) => {
    try {
      const paths = hiddenPathsOf(folder, manifest)
      if (paths.length === 0) return []
      const grants = paths.map((path) => `read=${path}`).join(',')
      const remedy = `add what it needs to "permissions" in manifest.json, and deploy with --grant ${grants} (or write=)`
      return [warning(CHECK, `${name} refers to ${paths.join(', ')}, which its sandbox hides`, remedy)]
    } catch (error) {
      return [warning(CHECK, `${name}: ${messageOf(error)}`, 'correct "permissions" in its manifest.json')]
    }
  })
}

interface Stored {
  service?: string
  version?: string
  manifest?: Readonly<Record<string, unknown>>
}

/** Skips folders without a valid manifest, which are not programs. */
async function programsIn(parent: string, file: string, storedOf: (json: Record<string, unknown>) => Stored) {
  const programs: { name: string; folder: string; manifest: Manifest }[] = []
  for (const entry of await readdir(parent).catch(() => [])) {
    const folder = join(parent, entry)
    try {
      const {
        service = entry,
        version,
        manifest: raw = {},
      } = storedOf(JSON.parse(await readFile(join(folder, file), 'utf8')))
      const manifest = parseStoredManifest(raw)
      if (manifest.exec) programs.push({ name: version ? `${service} ${version}` : service, folder, manifest })
    } catch {
      // Other checks report invalid service folders.
    }
  }
  return programs
}
