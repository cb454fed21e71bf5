/** The page for a browser without a session. It offers the swarm's issuers, and the CLI's links. */
import { Component, type ComponentChild, h } from "preact";
import { type LoginInfo, loginPaths } from "../../features/login/model/protocol.ts";

interface Props {
  /** The view to open after signing in. */
  readonly path: string;
  /** The edits that were in the editor when the session ended. */
  readonly unsavedText: string | null;
}

export class SignInView extends Component<Props, { info: LoginInfo | null }> {
  override state: { info: LoginInfo | null } = { info: null };

  override async componentDidMount(): Promise<void> {
    const response = await fetch(loginPaths.info).catch(() => null);
    if (response?.status === 200) this.setState({ info: (await response.json()) as LoginInfo });
  }

  override render({ path, unsavedText }: Props): ComponentChild {
    const { URL: url = null, Issuers = [] } = this.state.info ?? {};
    const buttons = (url === null ? [] : Issuers).map((issuer) => {
      const href = `${url}?${new URLSearchParams({ issuer, view: path })}`;
      return h("a", { class: "button main", href }, `Sign in with ${issuer}`);
    });
    return h("main", { class: "signed-out" }, [
      h("h1", null, "Not signed in"),
      buttons.length > 0 && h("p", { class: "issuers" }, buttons),
      h("p", null, [
        buttons.length > 0 ? "Without an account there, run " : "Run ",
        h("code", null, "shoal dashboard"),
        " on a manager and open the link that it prints. Each link can be used once and expires after ten minutes.",
      ]),
      unsavedText !== null &&
        h("details", null, [
          h("summary", null, "Your edits were not deployed. Copy them before you sign in again."),
          h("pre", { class: "file" }, unsavedText),
        ]),
    ]);
  }
}
