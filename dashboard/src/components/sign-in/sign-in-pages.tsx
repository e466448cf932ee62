/* Pages for signed-out users, loaded together when one of them is needed. */
export { HostSignInPage } from './host-sign-in.tsx'
export { Invitation } from './invitation.tsx'
export { Login } from './login.tsx'
