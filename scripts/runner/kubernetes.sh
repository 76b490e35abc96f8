# shellcheck shell=bash disable=SC2034,SC2154 # the parts of scripts/test share their variables
# Provides a Kubernetes cluster whose nodes have an image of the program. In tests/suites, `machines`, `store` and `dockerfile`
# come before `cluster`, which they modify.

# Nodes that can be cut off and powered off.
need_machines() {
    [ -n "${KUBERAFT_E2E_CLUSTER:-}" ] || { echo 'this suite needs KUBERAFT_E2E_CLUSTER; see tests/TESTING.md'; return 1; }
}

# An API server that keeps its objects in the program under test.
need_store() {
    need_machines && export KUBERAFT_CLUSTER_STORE=$KUBERAFT
}

# need_disk GB: that much free space below the target directory, where the nodes' volumes usually are too.
need_disk() {
    local free_gb
    free_gb=$(df --output=avail --block-size=GB "$target" | tr -cd 0-9)
    [ "$free_gb" -ge "$1" ] || { echo "this suite needs $1 GB of disk, and $free_gb GB are free"; return 1; }
}

# The image that users build, instead of one around the program that is already built.
need_dockerfile() {
    make_image=build_dockerfile
}

# A cluster program for kind, as far as this file needs one.
kind_cluster() {
    local name=kuberaft-test-$$
    case $1 in
        up)
            # A node for each member. With --image it builds nothing.
            KUBECONFIG=$work/kubeconfig scripts/kind --tool kind --name "$name" --nodes 3 --image none --no-install >&2 &&
                printf 'export KUBECONFIG=%q\n' "$work/kubeconfig" ;;
        load) kind load image-archive "$2" --name "$name" ;;
        down) KUBECONFIG=$work/kubeconfig kind delete cluster --name "$name" ;;
    esac
}

# build_dockerfile ARCHIVE TAG
build_dockerfile() {
    local local_images=()
    # Where base images were made locally, they use this machine's toolchain and crates, and no image is pulled.
    if STORAGE_DRIVER=overlay buildah inspect --type image localhost/rust:bookworm >/dev/null 2>&1; then
        export STORAGE_DRIVER=overlay BUILDAH_ISOLATION=chroot
        mkdir -p "$cache/image-target" && cargo fetch --locked || return
        local_images=(--tool buildah --rust-image localhost/rust:bookworm --runtime-image localhost/debian:bookworm -- --pull=never
            -v "$(rustc --print sysroot):/usr/local/rust:ro" -v "${CARGO_HOME:-$HOME/.cargo}/registry:/root/.cargo/registry"
            -v "$cache/image-target:/src/target")
    fi
    scripts/image --no-measure --tag "$2" --archive "$1" "${local_images[@]}"
}

# pack_program ARCHIVE TAG: the same program also gets a second tag, to upgrade to.
pack_program() {
    export KUBERAFT_E2E_NEXT_IMAGE=$2-next
    tests/kubernetes/e2e/image "$KUBERAFT" "$1" "$2" "$2-next"
}

need_cluster() {
    local variables
    export KUBERAFT_E2E_BINARY=$KUBERAFT
    if [ -n "${KUBERAFT_E2E_IMAGE:-}" ]; then
        kubectl get nodes
        return
    fi
    # The tests delete pods and drain nodes, so they never fall back on whatever cluster kubectl happens to reach.
    provider=${KUBERAFT_E2E_CLUSTER:-kind_cluster}
    if [ "$provider" = kind_cluster ] && ! { command -v kind && docker info; } >/dev/null 2>&1; then
        echo 'there is no Kubernetes cluster: install kind and Docker, or set KUBECONFIG and KUBERAFT_E2E_IMAGE'
        return 1
    fi
    if [ "$provider" = kind_cluster ] || [ -z "${KUBECONFIG:-}" ]; then
        # An idle cluster takes CPU time from the other suites, so each suite starts its own. A killed run may have left one.
        trap '"$provider" down' EXIT
        "$provider" down
        # Kubelets on one machine race for the socket of device plugins, and the loser exits. A second `up` starts only that one.
        variables=$("$provider" up || "$provider" up) && eval "$variables" || return
    fi
    export KUBERAFT_E2E_IMAGE=localhost/kuberaft:$suite
    kubectl get nodes && "${make_image:-pack_program}" "$work/image.tar" "$KUBERAFT_E2E_IMAGE" && "$provider" load "$work/image.tar"
}
