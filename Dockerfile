FROM python:3.14-slim AS build
# The two libraries are for the SQL Server driver. They reach the final image only if PACKAGES adds that driver.
RUN apt-get update && apt-get install -y --no-install-recommends binutils busybox-static libgssapi-krb5-2 libltdl7 \
 && rm -rf /var/lib/apt/lists/*
WORKDIR /src
COPY requirements-runtime.lock ./
RUN python -m venv /opt/caveau \
 && /opt/caveau/bin/pip install --no-cache-dir --no-compile --require-hashes -r requirements-runtime.lock
# Additional libraries, separated by spaces: see docs/installation.md, "Optional dependencies".
ARG PACKAGES=""
RUN set -f && if [ -n "$PACKAGES" ]; then /opt/caveau/bin/pip install --no-cache-dir --no-compile $PACKAGES; fi
RUN python -m venv /opt/build && /opt/build/bin/pip install --no-cache-dir "setuptools>=77"
COPY . .
RUN PYTHONWARNINGS=ignore /opt/build/bin/pip wheel --no-cache-dir --no-deps --no-build-isolation --wheel-dir /wheels . \
 && /opt/caveau/bin/pip install --no-cache-dir --no-deps --no-index /wheels/caveau-*.whl \
 && /opt/caveau/bin/pip uninstall --yes pip
COPY docker/collect.sh /
RUN /collect.sh /image

FROM scratch
LABEL org.opencontainers.image.title="Caveau" \
      org.opencontainers.image.description="A self-hosted secrets server that speaks the HashiCorp Vault HTTP API" \
      org.opencontainers.image.licenses="Apache-2.0"
COPY --from=build /image /
# The directories under /vault and /openbao, and the vault and bao commands, match the Vault and OpenBao images. Helm
# charts run Vault's image as UID 100. The user needs a home directory to store the login token.
RUN echo caveau:x:65532: >>/etc/group \
 && echo caveau:x:65532:65532::/var/lib/caveau:/sbin/nologin >>/etc/passwd \
 && echo vault:x:100:1000::/home/vault:/sbin/nologin >>/etc/passwd \
 && install -d -m 0700 /root \
 && install -d -m 0700 -o 100 -g 1000 /home/vault \
 && install -d -m 0700 -o 65532 -g 65532 /var/lib/caveau \
 && install -d -m 0755 /etc/caveau \
 && install -d -m 0750 -o 65532 -g 65532 /vault/config /vault/file /vault/logs \
      /openbao/config /openbao/file /openbao/logs \
 && ln -s /opt/caveau/bin/caveau /bin/vault && ln -s /opt/caveau/bin/caveau /bin/bao
COPY docker/entrypoint.sh /usr/local/bin/
COPY docker/healthy.py /usr/local/bin/
# Helm charts for Vault invoke the entry point by this name.
RUN ln -s entrypoint.sh /usr/local/bin/docker-entrypoint.sh
# The error message about a missing library reads CAVEAU_IMAGE_PACKAGES, to print the command that rebuilds the image.
ARG PACKAGES=""
# Nothing is written outside the volumes, so the root file system may be read-only. VAULT_ADDR is not set, because it
# would override the address in an agent's configuration.
ENV PATH=/opt/caveau/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin \
    PYTHONDONTWRITEBYTECODE=1 PYTHONUNBUFFERED=1 CAVEAU_DEFAULT_ADDR=http://127.0.0.1:8200 \
    CAVEAU_IMAGE_PACKAGES="$PACKAGES"
# The entry point changes the owner of the volumes to the caveau user, then drops privileges to that user.
USER 0:0
WORKDIR /var/lib/caveau
# Large temporary files need a disk, because /tmp is usually a small tmpfs if the root file system is read-only.
VOLUME /var/tmp
VOLUME /var/lib/caveau
EXPOSE 8200
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=30s --timeout=10s --start-period=10s CMD ["/usr/local/bin/healthy.py"]
ENTRYPOINT ["/usr/local/bin/entrypoint.sh"]
