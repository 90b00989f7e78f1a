# `issue` makes a pod's key, and certificates for the names in $NAMES. Members reach each other by
# their pods' addresses, which no certificate from a Secret could name. The container with PostgreSQL
# never sees a CA's key.
#
#   tls.crt      is from the members' CA. For a new CA, the update Job signs request.csr again.
#   server.crt   is from the CA in tls.existingSecret, for clients. `renew` follows that CA's changes.
set -eu
umask 077
cd /run/pgregent/tls

# Takes the CA's directory and the certificate's file, which stays as it is unless the new one is valid.
sign() {
    cat "$1/tls.crt" >issuer.new &&
        openssl x509 -req -in request.csr -CA issuer.new -CAkey "$1/tls.key" -days 3650 \
            -set_serial "0x$(openssl rand -hex 16)" -extfile extensions -out own.new &&
        openssl verify -CAfile "$1/ca.crt" -untrusted issuer.new own.new &&
        cat own.new issuer.new >chain.new &&
        mv chain.new "$2" &&
        mv issuer.new "$2.issuer"
}

issue() {
    printf 'subjectAltName=%s\nextendedKeyUsage=serverAuth,clientAuth\n' "$NAMES" >extensions
    openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout tls.key \
        -subj "/CN=$POD_NAME" -out request.csr
    ln -sf /run/pgregent/passwords/ca.crt ca.crt
    sign /ca tls.crt
    if [ -d /clients-ca ] && ! sign /clients-ca server.crt; then
        echo "tls.existingSecret cannot issue a valid certificate, so clients get that of the members" >&2
        cp tls.crt server.crt
        : >server.crt.issuer
    fi
}

renew() {
    trap 'exit 0' TERM
    while :; do
        pause=5
        if [ "$(cat /clients-ca/tls.crt)" != "$(cat server.crt.issuer)" ]; then
            sign /clients-ca server.crt || pause=60
        fi
        sleep $pause &
        wait
    done
}

"$1"
