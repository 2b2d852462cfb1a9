import{aC as j,z as l,g as b,a8 as A,aE as _,aI as C,aG as w,a2 as x,k as N,u as q,b as o,S as E,v as P,an as c,Q as D,O as U,n as L,aJ as W}from"./index-DsRGgMbD.js";import{r as K,C as f,a as J}from"./server-access-DyPqu-B5.js";const m="approle",k=t=>`ci-${t}`,I=t=>`machine-${t}`;async function v(t,s,n,e,a){const i=`identity/entity/name/${s}`;await t.create(`the entity ${s}`,i,{});const[{id:r},{accessor:d}]=await Promise.all([b(i),b(`sys/auth/${e}`)]);await l(`sys/grants/entity/id/${r}`,{grants:n}),await l("identity/entity-alias",{name:a,canonical_id:r,mount_accessor:d})}async function Z(t,s,n){(await j("auth","approle")).some(({path:r})=>r===`${m}/`)||await l(`sys/auth/${m}`,{type:"approle"});const e=`auth/${m}/role/${s}`;await t.create(`the AppRole ${s}`,e,{token_ttl:"1h",token_max_ttl:"24h"});const{role_id:a}=await b(`${e}/role-id`);await v(t,I(s),n,m,a);const{secret_id:i}=await l(`${e}/secret-id`);return{roleId:a,secretId:i}}function M({platform:t,repository:s,branch:n,audience:e}){const a=t==="github"?"repository":"project_path",i=t==="github"?{ref:`refs/heads/${n}`}:{ref:n,ref_type:"branch"};return{role_type:"jwt",user_claim:a,bound_audiences:[e],bound_claims_type:"string",bound_claims:{[a]:s,...n?i:{}},token_ttl:"10m",token_max_ttl:"1h"}}async function tt(t,s,n,e){const a=k(s);if((await j("auth")).some(({path:i})=>i===`${a}/`))throw new Error(`The auth method ${a} already exists. Choose another name.`);await K(`identity/entity/name/${a}`,`The entity ${a}`),await t.make(`the auth method ${a}`,()=>l(`sys/auth/${a}`,{type:"jwt",description:`CI jobs of ${e.repository}`}),()=>A(`sys/auth/${a}`)),await l(`auth/${a}/config`,{oidc_discovery_url:e.issuer}),await v(t,a,n,a,e.repository),await l(`auth/${a}/role/${s}`,M(e))}const y="secret.json",T=(t,s)=>t.replace(/^/gm," ".repeat(s)),u=(...t)=>t.filter(Boolean).join(`
`);function Q({address:t,namespace:s,caCertificate:n},e){const a=u(`address = ${w(t)}`,s&&`namespace = ${w(s)}`,n&&`ca_cert = "${f}"`),i=`vault {
${T(a,2)}
}

auto_auth {
  method "approle" {
    config = {
      role_id_file_path   = "role-id"
      secret_id_file_path = "secret-id"

      # Keep the secret ID, so that the agent can log in after a restart.
      remove_secret_id_file_after_reading = false
    }
  }

  sink "file" {
    config = {
      path = "token"
      mode = 0600
    }
  }
}
`;if(!e)return i;const r=e.versioned?".Data.data":".Data",d=`{{ with secret ${JSON.stringify(e.apiPath)} }}{{ ${r} | toJSONPretty }}{{ end }}`;return`${i}
template {
  destination = "${y}"
  perms       = "0600"
  contents    = ${w(d)}
}
`}const H=t=>u("chmod 600 secret-id","caveau agent -config=agent.hcl -exit-after-auth",t?`cat ${y}`:"ls -l token");function R(t,s,n){const e=i=>_(`${t.address}/v1/${x((t.namespace&&`${t.namespace}/`)+i)}`),a=`curl -sS --fail-with-body${t.caCertificate&&` --cacert ${f}`}`;return u(t.caCertificate&&`echo ${_(t.caCertificate)} >${f}`,`login=$(printf '{"role": "%s", "jwt": "%s"}' ${_(s)} "$jwt" |`,`  ${a} --data @- ${e(`auth/${k(s)}/login`)}) ||`,'  { echo "$login"; exit 1; }','token=$(printf %s "$login" | jq -r .auth.client_token)',n?u(`printf 'X-Vault-Token: %s' "$token" |`,`  ${a} -H @- ${e(n.apiPath)} |`,`  jq -e ${n.versioned?".data.data":".data"} >${y}`,`jq keys ${y} # prints the names of the fields, but not their values`):'echo "Logged in."')}function V(t,s,{branch:n,audience:e},a){const i=u(`jwt=$(printf 'Authorization: Bearer %s' "$ACTIONS_ID_TOKEN_REQUEST_TOKEN" |`,`  curl -sSf -H @- "$ACTIONS_ID_TOKEN_REQUEST_URL"${_(`&audience=${encodeURIComponent(e)}`)} |`,"  jq -r .value)",R(t,s,a));return`on:
  push:${n&&`
    branches: [${C(n)}]`}
  workflow_dispatch:
permissions:
  id-token: write
  contents: read
jobs:
  secrets:
    runs-on: ubuntu-latest
    steps:
      - shell: bash
        run: |
${T(i,10)}
`}function B(t,s,{branch:n,audience:e},a){return`read-secrets:
  image: alpine${n&&`
  rules:
    - if: ${C(`$CI_COMMIT_BRANCH == ${JSON.stringify(n)}`)}`}
  id_tokens:
    CAVEAU_ID_TOKEN:
      aud: ${C(e)}
  before_script:
    - apk add curl jq
  script:
    - |
${T(u("jwt=$CAVEAU_ID_TOKEN",R(t,s,a)),6)}
`}function F(t,s){const n=Object.keys(t).filter(a=>a.endsWith("/")?s.startsWith(a):s===a),[e]=n.sort((a,i)=>i.length-a.length);return e!==void 0&&t[e]!=="writer"}async function z(t){const s=async e=>e.endsWith("/")?(await L(W({folder:e}))??[]).map(a=>a.path):[e],n=(await Promise.all(Object.keys(t).map(s))).flat();return[...new Set(n)].filter(e=>F(t,e)).sort()}function et({role:t,grants:s,kvs:n}){const[e,a]=J(),[i,r]=N(""),d=q(()=>z(s).catch(()=>[]),[]);return o(D,{query:d,children:O=>{const S=O.filter(h=>!("appRole"in t&&h.includes("?"))),p=i||S[0],$=n.find(h=>p?.startsWith(h.path)),g=$&&p?{apiPath:$.apiPath("data",p.slice($.path.length)),versioned:$.versioned}:void 0;return o(E,{children:[o("p",{role:"status",children:["The role ",t.name," is ready. To change its access later, edit the grants of the entity"," ","appRole"in t?I(t.name):k(t.name)," on the Users page."]}),p?o(P,{label:"Secret to read",value:p,options:S.map(h=>[h,h]),onValueChange:r}):o("p",{class:"quiet",children:"No secret was found for the role to read, so this configuration only logs in."}),a,"appRole"in t?o(G,{server:e,credentials:t.appRole,secret:g}):t.ci.platform==="github"?o(c,{label:"secrets.yml",fileName:"secrets.yml",text:V(e,t.name,t.ci,g),children:["Save this workflow in ",o("code",{children:".github/workflows/"}),", and push it to test the login. The runner must be able to reach this server."]}):o(c,{label:".gitlab-ci.yml",text:B(e,t.name,t.ci,g),children:["Add this job to ",o("code",{children:".gitlab-ci.yml"}),", and push it to test the login. The runner must be able to reach this server."]})]})}})}function G({server:t,credentials:{roleId:s,secretId:n},secret:e}){return U(!0,"Leave this page? The secret ID will not be shown again."),o(E,{children:[o("p",{children:"Save these files in one directory on the machine."}),o(c,{label:"role-id",text:s}),o(c,{label:"secret-id",text:n,secrets:[n],children:"The secret ID is the machine's password. It is shown only once, and it does not expire."}),t.caCertificate?o(c,{label:f,fileName:f,text:t.caCertificate,hideText:!0}):null,o(c,{label:"agent.hcl",fileName:"agent.hcl",text:Q(t,e)}),o(c,{label:"Test commands",text:H(e),children:["Run these commands in that directory. Without ",o("code",{children:"-exit-after-auth"}),", the agent keeps running and keeps its files up to date."]})]})}export{G as A,et as I,tt as a,Z as c,I as m};
