import { codeOf } from '../../base/errors.ts'

/**
 * A cluster below the version floor cannot refuse this command, and would carry out a change before the command learns its version. So a
 * request that changes nothing goes first. Only its version header counts, which errors have too.
 * @throws {CliError} P2P_CLI_RELEASE_UNSUPPORTED
 */
export async function requireFloor(ask: (route: 'GET /auth/session') => Promise<unknown>): Promise<void> {
  await ask('GET /auth/session').catch((error: unknown) => {
    if (codeOf(error) === 'P2P_CLI_RELEASE_UNSUPPORTED' || codeOf(error) === 'P2P_CLI_UNREACHABLE') throw error
  })
}
