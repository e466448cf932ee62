import { outputFindings } from './build-output.ts'
import type { BuildFinding, LocalBuild } from './local-build.ts'
import { nativeFindings } from './native-packages.ts'
import { requirementFindings } from './requirements.ts'
import { runtimeFindings, sourceRuntimeFindings } from './runtime-versions.ts'
import { frameworkOf } from '../detect/frameworks.ts'
import { text } from '../detect/project.ts'

/** Finds where a folder that was built on the user's machine differs from its source, its service or its nodes. */
export async function inspectLocalBuild(build: LocalBuild): Promise<BuildFinding[]> {
  const findings: BuildFinding[] = []
  for (const inspect of [outputFindings, requirementFindings, runtimeFindings, nativeFindings, modeFindings])
    findings.push(...(await inspect(build)))
  return findings
}

/** Finds what a folder that a node will build lacks in its service or on its nodes. */
export async function inspectSource(build: LocalBuild): Promise<BuildFinding[]> {
  return [...(await sourceRuntimeFindings(build)), ...modeFindings(build)]
}

/** The variable is not set automatically, because that would switch a running app to another database. */
function modeFindings({ folder, manifest, variables }: LocalBuild): BuildFinding[] {
  const procfile = text(folder, 'Procfile')
  if (!/^web:/m.test(procfile) || frameworkOf(folder)?.name !== 'Rails') return []
  const settings = JSON.stringify([manifest, variables])
  if (/"(RAILS|RACK)_ENV"/.test(settings) || /[ =-]production\b/.test(procfile + settings)) return []
  return [
    {
      problem: 'Rails will run in development mode',
      fix: 'set the variable RAILS_ENV to production',
      remainsWithBuild: true,
    },
  ]
}
