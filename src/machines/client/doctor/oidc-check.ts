import type { NodeConfig } from '../../../config/index.ts'
import { type DoctorFinding, ok, problem } from './finding.ts'

/** Checks the OpenID Connect provider, if one is configured. */
export async function checkOidc(provider: NodeConfig['oidc']): Promise<DoctorFinding[]> {
  if (!provider) return []
  const { probeOidc } = await import('../../../node/index.ts')
  const fault = await probeOidc(provider)
  if (fault === undefined) return [ok('OpenID Connect', `${provider.issuer} has a valid discovery document`)]
  return [
    problem(
      'OpenID Connect',
      fault,
      'correct the oidc configuration or start the provider; password sign-in still works',
    ),
  ]
}
