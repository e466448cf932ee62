import { useState } from 'react'
import { messageOf } from '../../api/http.ts'
import { useLazyModule } from '../../live/use-lazy-module.ts'
import { type ButtonStyle, StyledButton } from '../confirm-button.tsx'
import { Dialog } from '../dialog.tsx'
import { ErrorMessage } from '../empty.tsx'
import { PanelLoading } from '../loading.tsx'
import { useMayOperate } from '../../live/use-rights.ts'

const fetchForm = () => import('./new-deploy.tsx')

/** Opens the form that deploys a folder. The form is loaded on first use. */
export function NewDeployButton({ appearance = 'main' }: { appearance?: ButtonStyle }) {
  const [isOpen, setOpen] = useState(false)
  const { part, error } = useLazyModule(fetchForm, isOpen)
  if (!useMayOperate()) return null
  return (
    <>
      <StyledButton appearance={appearance} onClick={() => setOpen(true)}>
        Deploy…
      </StyledButton>
      <Dialog title="Deploy a service" isOpen={isOpen} onClose={() => setOpen(false)}>
        {part ? (
          <part.NewDeploy onClose={() => setOpen(false)} />
        ) : error === undefined ? (
          <PanelLoading />
        ) : (
          <div className="form">
            <ErrorMessage>{messageOf(error)}</ErrorMessage>
            <StyledButton onClick={() => window.location.reload()}>Reload page</StyledButton>
          </div>
        )}
      </Dialog>
    </>
  )
}
