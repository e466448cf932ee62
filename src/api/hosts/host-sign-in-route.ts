import { RpcError } from '../../base/errors.ts'
import { TOKEN_TTL_S_MAX } from '../../access/tokens/access-token.ts'
import { tokenOf } from '../auth/authenticator.ts'
import { isServiceAccountToken } from '../../access/tokens/service-account-token.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { coordinatorOnly } from '../../base/cluster/coordinator-only.ts'
import type { App } from '../server/fastify-app.ts'
import { routesOf } from '../server/routes.ts'
import { HOST_SIGN_IN } from './schemas.ts'
import { SIGN_IN_AT_HOST_BODY } from './requests.ts'
import { servicesAt } from '../../access/hosts/host-rights.ts'
import { requestedName } from '../../gateway/index.ts'

/** Route for hosts that require sign-in. After a user signs in at the dashboard, this route sends the user back to the host. Coordinator only. */
export function registerHostSignInRoute(
  app: App,
  { hostSignIns, tokenIssuer, membership, gatewayAdmin }: RouteNeeds,
): void {
  const route = routesOf(app, 'access')

  route('POST /auth/hosts', {
    operationId: 'signInAtHost',
    summary: 'Sign the current user in to a host that requires sign-in',
    description:
      'The returned URL can be used only once and expires after a minute. It works only in the browser that was redirected from the host.',
    body: SIGN_IN_AT_HOST_BODY,
    response: { 200: HOST_SIGN_IN },
    handler: async (request) => {
      const { body, caller, headers } = request
      if (!hostSignIns || !tokenIssuer) throw coordinatorOnly(membership, 'sign users in')
      const token = tokenOf(headers)
      if (caller.kind !== 'person' || token === undefined || isServiceAccountToken(token)) {
        throw new RpcError(
          'P2P_RPC_ACCESS_DENIED',
          'Signing in to a host requires a user account. Sign in to the dashboard as a user',
        )
      }
      request.actNote = body.host
      const { sid, jti, signedInMs, expiresAtMs } = await tokenIssuer.read(token)
      const user = request.rights.actingOn(servicesAt(gatewayAdmin?.hosts() ?? [], requestedName(body.host) ?? ''))
      if (user?.kind !== 'person') throw request.rights.visible().denial(`cannot sign in to ${body.host}`)
      const { name, role } = user
      // If the token does not belong to a session, the user stays signed in to the host only until the token expires.
      const session =
        sid === undefined ? { sid: jti, endsMs: expiresAtMs } : { sid, endsMs: signedInMs + TOKEN_TTL_S_MAX * 1_000 }
      return { address: hostSignIns.begin({ name, role, ...session }, body) }
    },
  })
}
