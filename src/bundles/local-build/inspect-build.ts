import { outputFindings } from './build-output.ts'
import type { Finding, LocalBuild } from './local-build.ts'
import { nativeFindings } from './native-packages.ts'
import { requirementFindings } from './requirements.ts'
import { runtimeFindings } from './runtime-versions.ts'

/** Finds where a folder that was built on the user's machine differs from its source, its service or its nodes. */
export async function inspectLocalBuild(build: LocalBuild): Promise<Finding[]> {
  const findings: Finding[] = []
  for (const inspect of [outputFindings, requirementFindings, runtimeFindings, nativeFindings])
    findings.push(...(await inspect(build)))
  return findings
}
