#define _GNU_SOURCE
#include "CProcess.h"

#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

ssize_t holdfast_send_message(int socket, const void *bytes, size_t count, int first, int second, int third) {
    int descriptors[] = {first, second, third};
    _Alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof descriptors)] = {0};
    struct iovec content = {(void *)bytes, count};
    struct msghdr message = {.msg_iov = &content, .msg_iovlen = 1, .msg_control = control, .msg_controllen = sizeof control};
    struct cmsghdr *header = CMSG_FIRSTHDR(&message);
    *header = (struct cmsghdr){.cmsg_len = CMSG_LEN(sizeof descriptors), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS};
    memcpy(CMSG_DATA(header), descriptors, sizeof descriptors);
    return sendmsg(socket, &message, MSG_NOSIGNAL);
}

ssize_t holdfast_receive_message(int socket, void *bytes, size_t capacity, holdfast_attachments *attachments) {
    /* The kernel closes the descriptors that do not fit. */
    _Alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof(struct ucred)) + CMSG_SPACE(sizeof attachments->descriptors)];
    struct iovec content = {bytes, capacity};
    struct msghdr message = {.msg_iov = &content, .msg_iovlen = 1, .msg_control = control, .msg_controllen = sizeof control};
    *attachments = (holdfast_attachments){.descriptors = {-1, -1, -1}};
    ssize_t count = recvmsg(socket, &message, MSG_DONTWAIT | MSG_TRUNC | MSG_CMSG_CLOEXEC);
    if (count < 0) return count;
    for (struct cmsghdr *header = CMSG_FIRSTHDR(&message); header; header = CMSG_NXTHDR(&message, header)) {
        if (header->cmsg_type == SCM_CREDENTIALS) {
            struct ucred sender;
            memcpy(&sender, CMSG_DATA(header), sizeof sender);
            attachments->process = sender.pid;
            attachments->user = sender.uid;
        }
        for (size_t i = 0; header->cmsg_type == SCM_RIGHTS && CMSG_LEN((i + 1) * sizeof(int)) <= header->cmsg_len; i++) {
            int descriptor;
            memcpy(&descriptor, CMSG_DATA(header) + i * sizeof(int), sizeof(int));
            if (i < 3) attachments->descriptors[i] = descriptor;
            else close(descriptor);
        }
    }
    return count;
}
